//! `ashlar admin ok-to-stop`: checks whether nodes can be stopped safely.

use client::Config;
use client::health::Assessment;
use serde::Serialize;

use super::nodes::NodeSelection;
use crate::base::exit::CliError;
use crate::base::output::CommandOutput;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Checks that all data stays readable, writes stay possible and the namenodes keep their majority, without these nodes and \
those that are silent or in maintenance. Erasure-coded data counts as readable if it can be decoded. Exit code 3 if not. It changes nothing."
)]
pub(crate) struct OkToStopArgs {
    /// Datanodes by ID or host, and namenodes by name (nn2) or address
    #[arg(value_name = "NODE", required = true)]
    nodes: Vec<String>,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

/// A record of the `--json` output. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct StopVerdict<'a> {
    ok: bool,
    obstacles: &'a [String],
}

pub(crate) async fn run(config: Config, args: OkToStopArgs) -> Result<(), CliError> {
    let cluster = Assessment::ask(&config).await;
    let nodes = NodeSelection::find(&cluster, &args.nodes)?;
    let obstacles = cluster.obstacles_to_stopping(&config, &nodes.namenodes, &nodes.datanodes).await?;
    let mut out = CommandOutput::stdout();
    let ok = obstacles.is_empty();
    if args.json {
        out.json(&StopVerdict { ok, obstacles: &obstacles })?;
    } else {
        out.line(format!("{} to stop {}", if ok { "ok" } else { "not ok" }, args.nodes.join(", ")))?;
        obstacles.iter().try_for_each(|obstacle| out.line(format!("  - {obstacle}")))?;
    }
    out.flush()?;
    if ok { Ok(()) } else { Err(CliError::Unhealthy) }
}
