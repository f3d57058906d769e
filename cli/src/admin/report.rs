//! `ashlar admin report`: lists the datanodes with their state and space.

use std::collections::BTreeMap;

use client::health::{Assessment, Occupancy};
use client::{Admin, Config, DatanodeReport, Liveness, Service};
use serde::Serialize;
use types::StorageId;
use types::storage_class::Medium;

use super::{nodes, reclaim};
use crate::base::exit::CliError;
use crate::base::output::{Align, CommandOutput, SizeFormat, Table, rfc3339, thousands};

#[derive(Debug, clap::Args)]
pub(crate) struct ReportArgs {
    /// Show sizes in bytes instead of KiB, MiB, GiB
    #[arg(long)]
    bytes: bool,
    /// Print a JSON object that includes the volumes of each datanode
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(config: Config, args: ReportArgs) -> Result<(), CliError> {
    let cluster = Assessment::ask(&config).await;
    let occupancy = cluster.detailed_overview().occupancy;
    let media = cluster.volumes.iter().filter_map(|volume| Some((volume.storage?, volume.medium))).collect();
    let report = match cluster.facts.datanodes {
        Ok(report) => report,
        // Repeat the query to get the full error.
        Err(_) => Admin::unconnected(&config).report().await?,
    };
    let mut out = CommandOutput::stdout();
    if args.json {
        out.json(&ClusterReportJson {
            datanodes: report.iter().map(|datanode| DatanodeJson::new(datanode, &media)).collect(),
            occupancy,
        })?;
    } else if report.is_empty() {
        out.line("no datanode has registered yet")?;
    } else {
        datanode_table(&report, SizeFormat::exact(args.bytes)).print(&mut out)?;
        // Add the hint only on a terminal: scripts expect just the table.
        if let Some(unfreed_space) =
            occupancy.as_ref().and_then(reclaim::describe_unfreed).filter(|_| out.is_terminal())
        {
            out.line(format!("removed files: {unfreed_space}; to free the space now: ashlar admin reclaim"))?;
        }
    }
    out.flush()
}

/// The `--json` output of the report. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct ClusterReportJson {
    datanodes: Vec<DatanodeJson>,
    occupancy: Option<Occupancy>,
}

#[derive(Debug, Serialize)]
struct DatanodeJson {
    node: u64,
    host: String,
    rack: String,
    address: String,
    state: Liveness,
    last_heartbeat_ms: u64,
    writers: u32,
    capacity: u64,
    used: u64,
    free: u64,
    replicas: u64,
    /// `in-service`, `decommissioning`, `decommissioned` or `maintenance`.
    service: &'static str,
    /// The end of the maintenance window, if the datanode is in maintenance.
    maintenance_until: Option<String>,
    /// The number of blocks that still depend on a decommissioning datanode, according to the leader.
    blocks_left: Option<u64>,
    /// The remaining hold-down time, during which a flapping datanode gets no new replicas. Normally 0.
    held_ms: u64,
    /// The number of times that a held-down datanode has rejoined within an hour.
    returns: u32,
    volumes: Vec<VolumeJson>,
}

#[derive(Debug, Serialize)]
struct VolumeJson {
    storage: String,
    medium: &'static str,
    capacity: u64,
    used: u64,
    free: u64,
    /// The bytes taken by files other than replicas, and by the reserve.
    others: u64,
    replicas: u64,
    failed: bool,
    oldest_unverified_ms: u64,
}

impl DatanodeJson {
    fn new(report: &DatanodeReport, media: &BTreeMap<StorageId, Medium>) -> Self {
        let volumes: Vec<_> = report
            .storages
            .iter()
            .map(|storage| VolumeJson {
                storage: storage.storage.to_string(),
                medium: media.get(&storage.storage).copied().unwrap_or_default().name(),
                capacity: storage.capacity.get(),
                used: storage.used.get(),
                free: storage.free.get(),
                others: storage.capacity.get().saturating_sub(storage.free.get()).saturating_sub(storage.used.get()),
                replicas: storage.replicas,
                failed: storage.failed,
                oldest_unverified_ms: storage.oldest_unverified.as_millis() as u64,
            })
            .collect();
        Self {
            node: report.node.get(),
            host: report.host.clone(),
            rack: report.rack.clone(),
            address: report.transfer.clone(),
            state: report.liveness,
            last_heartbeat_ms: report.last_heartbeat.as_millis() as u64,
            writers: report.writers,
            capacity: volumes.iter().map(|volume| volume.capacity).sum(),
            used: volumes.iter().map(|volume| volume.used).sum(),
            free: volumes.iter().map(|volume| volume.free).sum(),
            replicas: volumes.iter().map(|volume| volume.replicas).sum(),
            service: nodes::service_name(report.service),
            maintenance_until: match report.service {
                Service::Maintenance { until } => Some(rfc3339(until)),
                Service::InService | Service::Decommissioning | Service::Decommissioned => None,
            },
            blocks_left: report.tally.filter(|_| report.service == Service::Decommissioning).map(|tally| tally.left()),
            held_ms: report.held.map_or(0, |hold_down| hold_down.left.as_millis() as u64),
            returns: report.held.map_or(0, |hold_down| hold_down.returns),
            volumes,
        }
    }
}

fn datanode_table(report: &[DatanodeReport], sizes: SizeFormat) -> Table {
    use Align::{Left, Right};
    let mut table = Table::new(&[Right, Left, Left, Left, Left, Right, Right, Right, Right, Right, Right, Left]);
    table.row([
        "NODE", "HOST", "RACK", "ADDRESS", "STATE", "HEARD", "USED", "FREE", "CAPACITY", "REPLICAS", "CHECKED",
        "VOLUMES",
    ]);
    for report in report {
        let datanode = DatanodeJson::new(report, &BTreeMap::new());
        let failed_count = datanode.volumes.iter().filter(|volume| volume.failed).count();
        let volumes = match failed_count {
            0 => datanode.volumes.len().to_string(),
            _ => format!("{}, {failed_count} failed", datanode.volumes.len()),
        };
        let state = match datanode.state {
            Liveness::Alive => "alive",
            Liveness::Suspect => "suspect",
            Liveness::Dead => "dead",
        };
        table.row([
            datanode.node.to_string(),
            datanode.host,
            datanode.rack,
            datanode.address,
            match (report.service, datanode.held_ms) {
                (Service::InService, 0) => state.to_owned(),
                (Service::InService, held_ms) => format!("{state}, held {}s", held_ms.div_ceil(1000)),
                (Service::Decommissioning | Service::Decommissioned | Service::Maintenance { .. }, _) => {
                    format!("{state}, {}", datanode.service)
                }
            },
            format!("{:.1}s ago", datanode.last_heartbeat_ms as f64 / 1000.0),
            sizes.show(datanode.used),
            sizes.show(datanode.free),
            sizes.show(datanode.capacity),
            thousands(datanode.replicas),
            format_scrub_age(datanode.volumes.iter().map(|volume| volume.oldest_unverified_ms).max().unwrap_or(0)),
            volumes,
        ]);
    }
    table
}

/// Formats the longest time for which a replica has gone unverified.
fn format_scrub_age(oldest_ms: u64) -> String {
    const MINUTE: u64 = 60;
    const HOUR: u64 = 60 * MINUTE;
    const DAY: u64 = 24 * HOUR;
    match oldest_ms.div_ceil(1000) {
        0 => "-".to_owned(),
        seconds if seconds < 2 * MINUTE => format!("{seconds}s"),
        seconds if seconds < 2 * HOUR => format!("{}min", seconds / MINUTE),
        seconds if seconds < 2 * DAY => format!("{}h", seconds / HOUR),
        seconds => format!("{}d", seconds / DAY),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use client::Held;

    use super::*;
    use client::health::sample::healthy;

    #[test]
    fn table_has_one_row_per_datanode() {
        let mut report = healthy().datanodes.expect("the sample has datanodes");
        report.truncate(2);
        report[1].liveness = Liveness::Dead;
        report[1].storages[0].failed = true;
        report[0].held = Some(Held { left: Duration::from_millis(59_100), returns: 3 });
        assert_eq!(
            datanode_table(&report, SizeFormat::Human).lines(),
            [
                "NODE  HOST  RACK  ADDRESS         STATE               HEARD     USED     FREE  CAPACITY  REPLICAS  CHECKED  VOLUMES",
                "   1  dn1   r1    127.0.0.1:9866  alive, held 60s  0.4s ago  1.00GiB  50.0GiB    100GiB     1,300       3d  1",
                "   2  dn2   r1    127.0.0.1:9867  dead             0.4s ago  1.00GiB  50.0GiB    100GiB     1,300       3d  1, 1 failed",
            ]
        );
    }
}
