//! `ashlar admin doctor`: what a tired operator would look at, causes before symptoms.

mod diagnosis;

use std::collections::BTreeMap;

use client::health::{Assessment, leader_first};
use client::{Admin, Config, Examined};

use crate::cluster::{Source, quoted};
use crate::exit::Failure;
use crate::output::Output;
use diagnosis::{Chart, Finding};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Looks at every namenode and datanode, and says what is wrong, what follows from it, and what to do. It changes \
nothing. Exit code 3 if anything is found."
)]
pub(crate) struct DoctorArgs {
    /// A JSON array, the worst first
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(config: Config, args: DoctorArgs) -> Result<(), Failure> {
    let cluster = Assessment::ask(&config).await;
    let facts = &cluster.facts;
    // Members that the configuration does not list, too.
    let namenodes = facts.namenodes.iter().map(|answer| answer.address.clone()).collect();
    let config = leader_first(&Config { namenodes, ..config }, facts.leader_address());
    let examined: BTreeMap<String, Result<Examined, String>> = Admin::unconnected(&config)
        .examine()
        .await
        .into_iter()
        .map(|(address, examined)| (address, examined.map_err(|error| error.to_string())))
        .collect();
    // Without a leader there are none, which the namenodes explain.
    let tasks = Admin::unconnected(&config).background_tasks().await.map(|(_, tasks)| tasks).unwrap_or_default();
    let datanodes: Vec<_> =
        facts.datanodes.iter().flatten().filter_map(|datanode| datanode.transfer.parse().ok()).collect();
    let admin = Admin::unconnected(&config);
    let (links, network) = tokio::join!(admin.broken_links(&datanodes), admin.examine_network());
    let links = links.unwrap_or_default();
    let network: Vec<_> = network.into_iter().filter_map(|(address, report)| Some((address, report.ok()?))).collect();
    let source = Source::of_process();
    let mut found =
        Chart { cluster: &cluster, examined: &examined, links: &links, network: &network, tasks: &tasks, source }
            .diagnose();
    if found.is_empty()
        && let Some(Err(reason)) = facts.leader_address().and_then(|leader| examined.get(&leader))
    {
        return Err(Failure::Failed(format!("the cluster could not be examined: {reason}")));
    }
    for command in found.iter_mut().flat_map(|finding| &mut finding.commands) {
        if command.starts_with("ashlar admin ") || command.starts_with("ashlar fs ") {
            command.push_str(&source.flags);
        } else if command.starts_with("ashlar init ")
            && source.flags.contains("--config ")
            && let Some(file) = &source.file
        {
            // It has the key, if the cluster has one.
            command.push_str(&format!(" --config {}", quoted(&file.display().to_string())));
        }
    }
    let mut out = Output::stdout();
    if args.json {
        out.json(&found)?;
    } else {
        show(&found, &mut out)?;
    }
    out.flush()?;
    if found.is_empty() { Ok(()) } else { Err(Failure::Unhealthy) }
}

fn show(found: &[Finding], out: &mut Output) -> Result<(), Failure> {
    if found.is_empty() {
        return out.line("nothing is wrong");
    }
    for (number, finding) in found.iter().enumerate() {
        out.line(format!("{}. {}: {}", number + 1, finding.cause.name(), finding.what))?;
        for effect in &finding.explains {
            out.line(format!("   so: {effect}"))?;
        }
        out.line(format!("   do: {}", finding.way_out))?;
        for command in &finding.commands {
            out.line(format!("       {command}"))?;
        }
    }
    Ok(())
}
