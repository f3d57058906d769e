//! `ashlar admin balance`: plans and starts a job that evens out the usage of volumes.

use std::collections::BTreeSet;
use std::time::Duration;

use client::health::{Facts, leader_first};
use client::{Admin, BalanceOptions, BalanceOutline, Config, Liveness, Service};
use serde::Serialize;
use types::ByteSize;

use super::follow::{FollowOptions, follow, new_token};
use super::{admin, nodes};
use crate::base::exit::CliError;
use crate::base::output::{Align, CommandOutput, SizeFormat, Table, count};

/// The maximum number of volumes that a plan lists in full. Larger plans show only the emptiest and the fullest ones.
const MAX_LISTED: usize = 48;
/// The number of volumes shown from each end of an abridged plan.
const ABRIDGED_ROWS: usize = 5;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Shows the plan, starts a job and waits for it. Interrupting the command does not stop the job; see `ashlar admin job`. \
                  Each replica is copied and verified before the old one is deleted, and replicas stay on different hosts and racks."
)]
pub(crate) struct BalanceArgs {
    /// Allowed difference between the usage of a volume and the mean, as a share of its capacity
    #[arg(long, value_name = "PERCENT", default_value = "5%", value_parser = parse_permille)]
    threshold: u32,
    /// Maximum bytes per second that a datanode receives or sends; at least 1MiB
    #[arg(long, value_name = "SIZE", default_value = "100MiB")]
    bandwidth: ByteSize,
    /// Show the plan without moving replicas
    #[arg(long)]
    dry_run: bool,
    /// Return without waiting for the job to finish
    #[arg(long)]
    no_wait: bool,
    /// Print JSON: the plan with --dry-run, otherwise the job
    #[arg(long)]
    json: bool,
}

/// Parses `5%`, `5` or `2.5%` into parts per thousand.
fn parse_permille(text: &str) -> Result<u32, String> {
    let invalid_percentage = || format!("{text:?} is not a percentage from 0.1% to 100%");
    let percent: f64 = text.strip_suffix('%').unwrap_or(text).parse().map_err(|_| invalid_percentage())?;
    let permille = (percent * 10.0).round();
    if (1.0..=1000.0).contains(&permille) { Ok(permille as u32) } else { Err(invalid_percentage()) }
}

pub(crate) async fn run(config: Config, args: BalanceArgs) -> Result<(), CliError> {
    let leader = Facts::ask_namenodes(&config).await.leader_address();
    let admin = admin(&leader_first(&config, leader));
    let options = BalanceOptions { threshold_permille: args.threshold, bandwidth: args.bandwidth };
    let mut out = CommandOutput::stdout();
    let plan = admin.plan_balance(options).await?;
    if args.dry_run {
        if args.json {
            out.json(&BalancePlanJson::new(&plan))?;
        } else {
            print_plan(&plan, &admin, &mut out).await?;
        }
        return out.flush();
    }
    if !args.json {
        print_plan(&plan, &admin, &mut out).await?;
        out.flush()?;
    }
    let id = admin.balance(options, new_token()).await?;
    follow(&admin, id, FollowOptions { no_wait: args.no_wait, json: args.json }).await
}

/// The `--json` output of a plan. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct BalancePlanJson {
    moves: u64,
    bytes: u64,
    eta_ms: u64,
    mean: f64,
    volumes: Vec<PlannedVolumeJson>,
}

#[derive(Debug, Serialize)]
struct PlannedVolumeJson {
    node: u64,
    storage: String,
    capacity: u64,
    used: u64,
    used_after: u64,
    outside: bool,
}

impl BalancePlanJson {
    fn new(plan: &BalanceOutline) -> Self {
        let volumes = plan.volumes.iter().map(|volume| PlannedVolumeJson {
            node: volume.node.get(),
            storage: volume.storage.to_string(),
            capacity: volume.capacity.get(),
            used: volume.used.get(),
            used_after: volume.used_after.get(),
            outside: volume.outside,
        });
        Self {
            moves: plan.moves,
            bytes: plan.bytes.get(),
            eta_ms: u64::try_from(plan.eta.as_millis()).unwrap_or(u64::MAX),
            mean: plan.mean_millionths as f64 / 1_000_000.0,
            volumes: volumes.collect(),
        }
    }
}

fn format_percent(part: u64, whole: u64) -> String {
    format!("{:.1}%", part as f64 * 100.0 / whole.max(1) as f64)
}

async fn print_plan(plan: &BalanceOutline, admin: &Admin, out: &mut CommandOutput) -> Result<(), CliError> {
    use Align::{Left, Right};
    let datanodes = admin.report().await?;
    let details = admin.volumes().await?;
    let mut table = Table::new(&[Right, Left, Right, Right, Right, Left]);
    table.row(["NODE", "VOLUME", "CAPACITY", "NOW", "THEN", ""]);
    let mut volumes: Vec<_> = plan.volumes.iter().collect();
    let is_abridged = out.is_terminal() && volumes.len() > MAX_LISTED;
    if is_abridged {
        volumes.sort_by_cached_key(|volume| {
            u128::from(volume.used.get()) * 1_000_000 / u128::from(volume.capacity.get().max(1))
        });
        volumes.drain(ABRIDGED_ROWS..volumes.len() - ABRIDGED_ROWS);
    }
    volumes.sort_by_key(|volume| volume.node);
    for volume in volumes {
        let capacity = volume.capacity.get();
        let host = datanodes.iter().find(|datanode| datanode.node == volume.node).map_or("", |datanode| &datanode.host);
        let path = details.iter().find(|details| details.storage == Some(volume.storage));
        let path = path.map_or_else(|| volume.storage.to_string(), |details| details.path.display().to_string());
        table.row([
            volume.node.get().to_string(),
            format!("{host}:{path}"),
            SizeFormat::Human.show(capacity),
            format_percent(volume.used.get(), capacity),
            format_percent(volume.used_after.get(), capacity),
            if volume.outside { "still outside the threshold".to_owned() } else { String::new() },
        ]);
    }
    table.print(out)?;
    let planned_nodes: BTreeSet<_> = plan.volumes.iter().map(|volume| volume.node).collect();
    let mut skipped_datanodes: Vec<_> =
        datanodes.iter().filter(|datanode| !planned_nodes.contains(&datanode.node)).collect();
    if is_abridged {
        let volume_count = plan.volumes.len();
        let outside_count = plan.volumes.iter().filter(|volume| volume.outside).count();
        out.line(format!("these are the emptiest and fullest of {volume_count} volumes; {outside_count} stay outside the threshold; --dry-run --json lists all"))?;
        if skipped_datanodes.len() > ABRIDGED_ROWS {
            out.line(format!(
                "{} datanodes are skipped; see ashlar admin report",
                std::mem::take(&mut skipped_datanodes).len()
            ))?;
        }
    }
    for datanode in skipped_datanodes {
        let reason = match datanode.service {
            Service::InService if datanode.held.is_some() => "it has restarted several times",
            Service::InService if datanode.liveness != Liveness::Alive => "it is silent",
            Service::InService => "it has no volume in service",
            other => nodes::service_name(other),
        };
        out.line(format!("{} is skipped: {reason}", nodes::name(datanode)))?;
    }
    let mean = format_percent(plan.mean_millionths, 1_000_000);
    let moves = count(plan.moves, "replica", "replicas");
    let seconds = Duration::from_secs(plan.eta.as_secs());
    let eta = humantime::format_duration(seconds);
    out.line(format!("mean {mean}; to be moved: {moves}, {}, about {eta}", plan.bytes.human()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thresholds_are_percentages() {
        assert_eq!(
            [parse_permille("5%"), parse_permille("5"), parse_permille("2.5%"), parse_permille("100%")],
            [Ok(50), Ok(50), Ok(25), Ok(1000)]
        );
        for input in ["", "%", "0%", "0.01%", "101%", "-5%", "five", "NaN", "inf"] {
            assert!(parse_permille(input).is_err(), "{input}");
        }
    }
}
