//! `ashlar admin wait`: waits until the cluster is healthy.

use std::time::{Duration, Instant};

use client::Config;
use client::health::Assessment;

use super::nodes::NodeSelection;
use crate::base::exit::CliError;
use crate::base::output::CommandOutput;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, clap::Args)]
#[command(after_help = "Exit code 0 as soon as the cluster is healthy; 3, with the reasons, after the timeout.")]
pub(crate) struct WaitArgs {
    /// Also wait for a heartbeat that this node sends after the start of the command
    #[arg(long, value_name = "NODE")]
    restarted: Vec<String>,
    /// Maximum time to wait, such as 90s or 10min
    #[arg(long, value_name = "TIME", default_value = "5min", value_parser = types::duration::parse)]
    timeout: Duration,
}

pub(crate) async fn run(config: Config, args: WaitArgs) -> Result<(), CliError> {
    let started = Instant::now();
    let mut out = CommandOutput::stdout();
    loop {
        let waited = started.elapsed();
        let cluster = Assessment::ask(&config).await;
        let (health, mut reasons) = cluster.health();
        // Without a leader, names cannot be checked yet.
        if cluster.facts.leader().is_some() && cluster.facts.datanodes.is_ok() {
            reasons.extend(unconfirmed_restarts(&cluster, &NodeSelection::find(&cluster, &args.restarted)?, waited));
        }
        if reasons.is_empty() {
            out.line(health.word())?;
            return out.flush();
        }
        if started.elapsed() >= args.timeout {
            out.line(format!("not ready after {}", humantime::format_duration(args.timeout)))?;
            reasons.iter().try_for_each(|reason| out.line(format!("  - {reason}")))?;
            out.flush()?;
            return Err(CliError::Unhealthy);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Describes the restarted datanodes whose last heartbeat may predate the restart. Namenodes are queried directly.
fn unconfirmed_restarts(cluster: &Assessment, restarted: &NodeSelection, waited: Duration) -> Vec<String> {
    let datanodes =
        cluster.facts.datanodes.iter().flatten().filter(|datanode| restarted.datanodes.contains(&datanode.node));
    let stale =
        datanodes.filter(|datanode| datanode.last_heartbeat >= waited || datanode.liveness != client::Liveness::Alive);
    stale
        .map(|datanode| {
            format!("datanode {} ({}) has sent no heartbeat since its restart", datanode.node.get(), datanode.host)
        })
        .collect()
}
