//! `ashlar admin decommission`, `recommission` and `maintenance`: whether a datanode takes part.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use client::{Config, DatanodeReport, Job, JobPlan, Liveness, Service};
use types::NodeId;

use super::admin;
use super::nodes::{choose_datanode, confirm_absence, leading, name, word};
use super::volume_drain::{self, DrainOptions};
use crate::base::exit::Failure;
use crate::base::output::{Output, count, local_minutes};

/// Between two looks at what is left.
const LOOK: Duration = Duration::from_secs(1);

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

pub(crate) async fn decommission(config: Config, args: DecommissionArgs) -> Result<(), Failure> {
    let config = leading(config).await;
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
            confirm_absence(&config, &datanode, "; do not stop it before it is decommissioned").await?;
        }
        admin(&config).decommission(datanode.node).await?;
    }
    let mut out = Output::stdout();
    if args.no_wait {
        out.line(format!("{} is being decommissioned; see ashlar admin report", name(&datanode)))?;
        return out.flush();
    }
    let mut said = String::new();
    let mut named = BTreeSet::new();
    loop {
        let now = find(&config, &datanode.node.get().to_string()).await?;
        let line = match now.service {
            Service::Decommissioned => {
                out.line(format!("{} is decommissioned, and may be stopped", name(&now)))?;
                return out.flush();
            }
            Service::Decommissioning => standing(&now),
            Service::InService | Service::Maintenance { .. } => {
                let text = format!("{}: its state was changed to {} in the meantime", name(&now), word(now.service));
                return Err(Failure::Failed(text));
            }
        };
        if line != said {
            out.line(&line)?;
            out.flush()?;
            said = line;
        }
        // Obstacles that do not end by themselves are named, once.
        let Some(job) = drain_job(&config, now.node).await? else {
            tokio::time::sleep(LOOK).await;
            continue;
        };
        let held = job.held.iter().filter(|held| !held.reason.passes()).map(super::job::held_line);
        let blocker = admin(&leading(config.clone()).await).job_blocker(job.id).await?;
        for line in held.chain(blocker) {
            if named.insert(line.clone()) {
                out.line(line)?;
                out.flush()?;
            }
        }
        tokio::time::sleep(LOOK).await;
    }
}

pub(crate) async fn recommission(config: Config, args: RecommissionArgs) -> Result<(), Failure> {
    let config = leading(config).await;
    let datanode = find(&config, &args.node).await?;
    if let Some(volume) = &args.volume {
        return volume_drain::cancel(&config, &datanode, volume).await;
    }
    admin(&config).recommission(datanode.node).await?;
    let mut out = Output::stdout();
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

pub(crate) async fn forget(config: Config, args: ForgetArgs) -> Result<(), Failure> {
    let config = leading(config).await;
    let datanode = find(&config, &args.node).await?;
    admin(&config).forget(datanode.node).await?;
    let mut out = Output::stdout();
    out.line(format!("{} is forgotten", name(&datanode)))?;
    out.flush()
}

pub(crate) async fn maintenance(config: Config, args: MaintenanceArgs) -> Result<(), Failure> {
    let config = leading(config).await;
    let datanode = find(&config, &args.node).await?;
    if !args.yes {
        confirm_absence(&config, &datanode, "").await?;
    }
    admin(&config).maintenance(datanode.node, args.time).await?;
    let now = find(&config, &datanode.node.get().to_string()).await?;
    let mut out = Output::stdout();
    match now.service {
        Service::Maintenance { until } => {
            out.line(format!("{} is in maintenance until {}", name(&now), local_minutes(until)))?;
        }
        Service::InService | Service::Decommissioning | Service::Decommissioned => {
            let text = format!("{}: its state was changed to {} in the meantime", name(&now), word(now.service));
            return Err(Failure::Failed(text));
        }
    }
    out.flush()
}

/// Returns the job of a datanode that leaves.
async fn drain_job(config: &Config, node: NodeId) -> Result<Option<Job>, Failure> {
    let jobs = admin(&leading(config.clone()).await).jobs().await?;
    Ok(jobs.into_iter().find(|job| job.plan == JobPlan::Decommission { node } && !job.state.has_ended()))
}

/// The datanode of this number, or else the only one on this host.
pub(super) async fn find(config: &Config, wanted: &str) -> Result<DatanodeReport, Failure> {
    let report = admin(&leading(config.clone()).await).report().await?;
    choose_datanode(report, wanted).map_err(Failure::Failed)
}

/// What is left of a datanode that leaves, and why.
fn standing(datanode: &DatanodeReport) -> String {
    let name = name(datanode);
    let Some(tally) = datanode.tally else { return format!("{name}: the leader has not scanned all blocks yet") };
    let mut parts = Vec::new();
    let mut part = |number: u64, what: &str| {
        if number > 0 {
            parts.push(format!("{number} {what}"));
        }
    };
    part(tally.waiting, "to be copied");
    part(tally.written, "being written, or allocated for a writer");
    part(tally.no_target, "stuck: no other datanode in service has free space on a host without a replica");
    part(tally.no_source, "stuck: no replica is readable; restore a datanode that has one");
    match tally.left() {
        0 => format!("{name}: no block is left; the leader is verifying this"),
        left => format!("{name}: {} left: {}", count(left, "block", "blocks"), parts.join("; ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::Tally;
    use client::health::sample::healthy;

    #[test]
    fn datanodes_are_named_by_number_or_host() {
        let report = || healthy().datanodes.expect("they are known");
        let chosen = |wanted: &str| choose_datanode(report(), wanted).map(|found| found.node.get());
        assert_eq!((chosen("2"), chosen("dn3")), (Ok(2), Ok(3)));
        assert!(chosen("9").expect_err("unknown").contains("there is no datanode 9"));
        let mut twins = report();
        twins[0].host = "dn2".to_owned();
        assert!(choose_datanode(twins, "dn2").expect_err("two of them").contains("several datanodes"));
    }

    #[test]
    fn what_is_left_is_told_with_its_reason() {
        let mut datanode = healthy().datanodes.expect("they are known").remove(0);
        assert!(standing(&datanode).ends_with("has not scanned all blocks yet"));
        datanode.tally = Some(Tally { replicas: 9, waiting: 5, written: 1, no_target: 2, ..Tally::default() });
        assert_eq!(
            standing(&datanode),
            "datanode 1 (dn1): 8 blocks left: 5 to be copied; 1 being written, or allocated for a writer; 2 stuck: no other \
             datanode in service has free space on a host without a replica"
        );
        datanode.tally = Some(Tally::default());
        assert!(standing(&datanode).contains("no block is left"));
    }
}
