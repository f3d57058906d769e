//! `ashlar admin decommission`, `recommission`, `forget` and `maintenance`: change the service state of a datanode.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use client::{Config, DatanodeReport, Job, JobPlan, Liveness, Service};
use types::NodeId;

use super::admin;
use super::nodes::{choose_datanode, confirm_stop, name, service_name, with_leader_first};
use super::volume_drain::{self, DrainOptions};
use crate::base::exit::CliError;
use crate::base::output::{CommandOutput, count, local_minutes};

/// The interval at which the progress of a drain is polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The datanode keeps serving reads and receives no new replicas. When all its blocks are safe on other datanodes, including \
                  those being written, it is decommissioned and can be stopped. The command waits and shows the progress; interrupting it \
                  does not cancel the drain."
)]
pub(crate) struct DecommissionArgs {
    /// ID or host of the datanode, from `admin report`
    node: String,
    /// Drain only the volume in this directory of the datanode
    #[arg(long, value_name = "DIR")]
    volume: Option<PathBuf>,
    /// Return without waiting for the drain to finish
    #[arg(long)]
    no_wait: bool,
    /// Do not ask for confirmation, even if data or writes would become unavailable
    #[arg(short, long)]
    yes: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RecommissionArgs {
    /// ID or host of the datanode, from `admin report`
    node: String,
    /// Cancel the drain of the volume in this directory
    #[arg(long, value_name = "DIR")]
    volume: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ForgetArgs {
    /// ID or host of the datanode, from `admin report`
    node: String,
}

#[derive(Debug, clap::Args)]
pub(crate) struct MaintenanceArgs {
    /// ID or host of the datanode, from `admin report`
    node: String,
    /// Duration, such as 30min or 2h; at most 30 days
    #[arg(long = "for", value_name = "TIME", value_parser = types::duration::parse)]
    time: Duration,
    /// Do not ask for confirmation, even if data or writes would become unavailable
    #[arg(short, long)]
    yes: bool,
}

pub(crate) async fn decommission(config: Config, args: DecommissionArgs) -> Result<(), CliError> {
    let config = with_leader_first(config).await;
    let datanode = find(&config, &args.node).await?;
    if let Some(volume) = &args.volume {
        return volume_drain::drain(
            &config,
            &datanode,
            volume,
            DrainOptions { wait: !args.no_wait, confirm: !args.yes },
        )
        .await;
    }
    if datanode.service != Service::Decommissioned {
        if !args.yes {
            confirm_stop(&config, &datanode, "; do not stop it before it is decommissioned").await?;
        }
        admin(&config).decommission(datanode.node).await?;
    }
    let mut out = CommandOutput::stdout();
    if args.no_wait {
        out.line(format!("{} is being decommissioned; see ashlar admin report", name(&datanode)))?;
        return out.flush();
    }
    let mut last_line = String::new();
    let mut reported_lines = BTreeSet::new();
    loop {
        let report = find(&config, &datanode.node.get().to_string()).await?;
        let line = match report.service {
            Service::Decommissioned => {
                out.line(format!("{} is decommissioned, and may be stopped", name(&report)))?;
                return out.flush();
            }
            Service::Decommissioning => describe_drain(&report),
            Service::InService | Service::Maintenance { .. } => {
                let text = format!(
                    "{}: its state was changed to {} in the meantime",
                    name(&report),
                    service_name(report.service)
                );
                return Err(CliError::Failed(text));
            }
        };
        if line != last_line {
            out.line(&line)?;
            out.flush()?;
            last_line = line;
        }
        // Report each obstacle that needs the operator, but only once.
        let Some(job) = drain_job(&config, report.node).await? else {
            tokio::time::sleep(POLL_INTERVAL).await;
            continue;
        };
        let blocking_lines = job.held.iter().filter(|block| !block.reason.passes()).map(super::job::held_block_line);
        let blocker = admin(&with_leader_first(config.clone()).await).job_blocker(job.id).await?;
        for line in blocking_lines.chain(blocker) {
            if reported_lines.insert(line.clone()) {
                out.line(line)?;
                out.flush()?;
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub(crate) async fn recommission(config: Config, args: RecommissionArgs) -> Result<(), CliError> {
    let config = with_leader_first(config).await;
    let datanode = find(&config, &args.node).await?;
    if let Some(volume) = &args.volume {
        return volume_drain::cancel(&config, &datanode, volume).await;
    }
    admin(&config).recommission(datanode.node).await?;
    let mut out = CommandOutput::stdout();
    match datanode.liveness {
        Liveness::Alive => out.line(format!("{} is in service", name(&datanode)))?,
        Liveness::Suspect | Liveness::Dead => {
            out.line(format!(
                "{} is in service, but sends no heartbeats; ashlar admin doctor shows why",
                name(&datanode)
            ))?;
        }
    }
    out.flush()
}

pub(crate) async fn forget(config: Config, args: ForgetArgs) -> Result<(), CliError> {
    let config = with_leader_first(config).await;
    let datanode = find(&config, &args.node).await?;
    admin(&config).forget(datanode.node).await?;
    let mut out = CommandOutput::stdout();
    out.line(format!("{} is forgotten", name(&datanode)))?;
    out.flush()
}

pub(crate) async fn maintenance(config: Config, args: MaintenanceArgs) -> Result<(), CliError> {
    let config = with_leader_first(config).await;
    let datanode = find(&config, &args.node).await?;
    if !args.yes {
        confirm_stop(&config, &datanode, "").await?;
    }
    admin(&config).maintenance(datanode.node, args.time).await?;
    let report = find(&config, &datanode.node.get().to_string()).await?;
    let mut out = CommandOutput::stdout();
    match report.service {
        Service::Maintenance { until } => {
            out.line(format!("{} is in maintenance until {}", name(&report), local_minutes(until)))?;
        }
        Service::InService | Service::Decommissioning | Service::Decommissioned => {
            let text =
                format!("{}: its state was changed to {} in the meantime", name(&report), service_name(report.service));
            return Err(CliError::Failed(text));
        }
    }
    out.flush()
}

/// Returns the unfinished decommission job of a datanode, if any.
async fn drain_job(config: &Config, node: NodeId) -> Result<Option<Job>, CliError> {
    let jobs = admin(&with_leader_first(config.clone()).await).jobs().await?;
    Ok(jobs.into_iter().find(|job| job.plan == JobPlan::Decommission { node } && !job.state.has_ended()))
}

/// Returns the datanode with this ID, or else the only one on this host.
pub(super) async fn find(config: &Config, id_or_host: &str) -> Result<DatanodeReport, CliError> {
    let report = admin(&with_leader_first(config.clone()).await).report().await?;
    choose_datanode(report, id_or_host).map_err(CliError::Failed)
}

/// Describes how many blocks remain on a decommissioning datanode, by reason.
fn describe_drain(datanode: &DatanodeReport) -> String {
    let name = name(datanode);
    let Some(tally) = datanode.tally else { return format!("{name}: the leader has not scanned all blocks yet") };
    let mut parts = Vec::new();
    let mut add_part = |blocks: u64, label: &str| {
        if blocks > 0 {
            parts.push(format!("{blocks} {label}"));
        }
    };
    add_part(tally.waiting, "to be copied");
    add_part(tally.written, "being written, or allocated for a writer");
    add_part(tally.no_target, "stuck: no other datanode in service has free space on a host without a replica");
    add_part(tally.no_source, "stuck: no replica is readable; restore a datanode that has one");
    match tally.left() {
        0 => format!("{name}: no block is left; the leader is verifying this"),
        remaining_blocks => {
            format!("{name}: {} left: {}", count(remaining_blocks, "block", "blocks"), parts.join("; "))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::Tally;
    use client::health::sample::healthy;

    #[test]
    fn datanodes_are_named_by_number_or_host() {
        let report = || healthy().datanodes.expect("the sample has datanodes");
        let choose = |id_or_host: &str| choose_datanode(report(), id_or_host).map(|datanode| datanode.node.get());
        assert_eq!((choose("2"), choose("dn3")), (Ok(2), Ok(3)));
        assert!(choose("9").expect_err("unknown").contains("there is no datanode 9"));
        let mut same_host = report();
        same_host[0].host = "dn2".to_owned();
        assert!(choose_datanode(same_host, "dn2").expect_err("the host is ambiguous").contains("several datanodes"));
    }

    #[test]
    fn drain_progress_lists_remaining_blocks_by_reason() {
        let mut datanode = healthy().datanodes.expect("the sample has datanodes").remove(0);
        assert!(describe_drain(&datanode).ends_with("has not scanned all blocks yet"));
        datanode.tally = Some(Tally { replicas: 9, waiting: 5, written: 1, no_target: 2, ..Tally::default() });
        assert_eq!(
            describe_drain(&datanode),
            "datanode 1 (dn1): 8 blocks left: 5 to be copied; 1 being written, or allocated for a writer; 2 stuck: no other \
             datanode in service has free space on a host without a replica"
        );
        datanode.tally = Some(Tally::default());
        assert!(describe_drain(&datanode).contains("no block is left"));
    }
}
