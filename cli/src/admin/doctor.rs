//! `ashlar admin doctor`: diagnoses the cluster and lists causes before their symptoms.

use client::health::{Assessment, CommandKind, HealthFinding};
use client::{Admin, Config};
use types::shell_word;

use crate::base::exit::CliError;
use crate::base::output::CommandOutput;
use crate::cluster::address_source::AddressSource;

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

pub(crate) async fn run(config: Config, args: DoctorArgs) -> Result<(), CliError> {
    let mut cluster = Assessment::ask(&config).await;
    let source = AddressSource::current();
    cluster.origin = source.origin();
    cluster.probe(&config).await;
    let mut findings = cluster.findings();
    if findings.is_empty() {
        // Only the superuser receives all facts. Other users must get an error instead of a false "nothing is wrong".
        let incidents = Admin::unconnected(&config).incidents().await;
        incidents.map_err(|error| CliError::Failed(format!("the cluster could not be examined: {error}")))?;
    }
    for (kind, command) in findings.iter_mut().flat_map(HealthFinding::commands_mut) {
        match (kind, &source.file) {
            (CommandKind::Client, _) => command.push_str(&source.flags),
            (CommandKind::Join, Some(file)) if source.has_config_flag => {
                command.push_str(&format!(" --config {}", shell_word(&file.display().to_string())));
            }
            _ => {}
        }
    }
    let mut out = CommandOutput::stdout();
    if args.json {
        out.json(&findings)?;
    } else if out.is_terminal() {
        print_findings(&HealthFinding::abridge(&findings), &mut out)?;
    } else {
        print_findings(&findings, &mut out)?;
    }
    out.flush()?;
    if findings.is_empty() { Ok(()) } else { Err(CliError::Unhealthy) }
}

fn print_findings(findings: &[HealthFinding], out: &mut CommandOutput) -> Result<(), CliError> {
    if findings.is_empty() {
        return out.line("nothing is wrong");
    }
    for (index, finding) in findings.iter().enumerate() {
        out.line(format!("{}. {}: {}", index + 1, finding.cause.name(), finding.what))?;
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
