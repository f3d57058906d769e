//! `ashlar admin doctor`: what a tired operator would look at, causes before symptoms.

use client::health::{Assessment, CommandKind, HealthFinding};
use client::{Admin, Config};
use types::shell_word;

use crate::base::exit::Failure;
use crate::base::output::Output;
use crate::cluster::address_source::Source;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Prints each problem with its consequences and its remedy. It also connects to every node, and stores a test block on each \
datanode, which it deletes again. Exit code 3 if anything is found."
)]
pub(crate) struct DoctorArgs {
    /// Print a JSON array, with causes before their consequences
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(config: Config, args: DoctorArgs) -> Result<(), Failure> {
    let mut cluster = Assessment::ask(&config).await;
    let source = Source::of_process();
    cluster.origin = source.origin();
    cluster.probe(&config).await;
    let mut found = cluster.findings();
    if found.is_empty() {
        // Only a superuser gets all facts. Others must not read that nothing is wrong.
        let incidents = Admin::unconnected(&config).incidents().await;
        incidents.map_err(|error| Failure::Failed(format!("the cluster could not be examined: {error}")))?;
    }
    for (kind, command) in found.iter_mut().flat_map(HealthFinding::commands_mut) {
        match (kind, &source.file) {
            (CommandKind::Client, _) => command.push_str(&source.flags),
            (CommandKind::Join, Some(file)) if source.has_config_flag => {
                command.push_str(&format!(" --config {}", shell_word(&file.display().to_string())));
            }
            _ => {}
        }
    }
    let mut out = Output::stdout();
    if args.json {
        out.json(&found)?;
    } else {
        show(&HealthFinding::abridge(&found), &mut out)?;
    }
    out.flush()?;
    if found.is_empty() { Ok(()) } else { Err(Failure::Unhealthy) }
}

fn show(found: &[HealthFinding], out: &mut Output) -> Result<(), Failure> {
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
