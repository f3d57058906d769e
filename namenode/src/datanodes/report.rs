//! The report on the datanodes for operators.

use std::ops::Bound;

use namespace::repair::Liveness;
use namespace::repair::drain::DrainTally;
use namespace::row::{NodeRow, ServiceState};
use prost::Message as _;
use proto::v1;
use types::NodeId;

use super::{DUPLICATE_TTL, DatanodeRegistry, StorageReport};

impl DatanodeRegistry {
    /// Returns the numbers of datanodes that are alive, suspect and dead. A decommissioned one counts only while it runs.
    pub(crate) fn count_by_liveness(&self) -> [u32; 3] {
        let table = self.table();
        let mut counts = [0; 3];
        for row in table.rows.values() {
            match self.liveness(table.heartbeats.get(&row.id), self.dead_after) {
                Liveness::Alive | Liveness::Held => counts[0] += 1,
                _ if row.service() == ServiceState::Decommissioned => {}
                Liveness::Suspect => counts[1] += 1,
                Liveness::Dead => counts[2] += 1,
            }
        }
        counts
    }

    /// Returns a report for each datanode. `tally` supplies the leader's drain counts; volume drain progress is left
    /// empty.
    pub(crate) fn report(&self, tally: impl Fn(NodeId) -> Option<DrainTally>) -> Vec<v1::DatanodeReport> {
        self.report_page(NodeId::new(0), usize::MAX, tally).0
    }

    /// Returns the reports of the datanodes after `after`, up to about `bytes` in encoded size, and whether more
    /// remain.
    pub(crate) fn report_page(
        &self,
        after: NodeId,
        mut bytes: usize,
        tally: impl Fn(NodeId) -> Option<DrainTally>,
    ) -> (Vec<v1::DatanodeReport>, bool) {
        let table = self.table();
        let volume = |volume: &v1::VolumeDetails| {
            let is_draining = proto::storage_id(&volume.storage, "VolumeDetails.storage")
                .is_ok_and(|storage| table.draining_volumes.contains(&storage));
            v1::VolumeDetails { drain: is_draining.then(v1::VolumeDrain::default), ..volume.clone() }
        };
        let report = |row: &NodeRow| {
            let entry = table.heartbeats.get(&row.id);
            let heartbeat_age = self.heartbeat_age(entry);
            let hold_down = entry.and_then(|entry| self.active_hold_down(entry));
            let (service, until) = match row.service() {
                ServiceState::InService => (v1::Service::InService, 0),
                ServiceState::Decommissioning => (v1::Service::Decommissioning, 0),
                ServiceState::Decommissioned => (v1::Service::Decommissioned, 0),
                ServiceState::Maintenance { until } => (v1::Service::Maintenance, until.nanos()),
            };
            v1::DatanodeReport {
                node: row.id.get(),
                host: row.host.clone(),
                rack: row.rack.clone(),
                transfer: row.transfer.clone(),
                liveness: match self.liveness(entry, self.dead_after) {
                    Liveness::Alive | Liveness::Held => v1::Liveness::Alive,
                    Liveness::Suspect => v1::Liveness::Suspect,
                    Liveness::Dead => v1::Liveness::Dead,
                } as i32,
                last_heartbeat_ms: u64::try_from(heartbeat_age.as_millis()).unwrap_or(u64::MAX),
                storages: entry.map_or_else(Vec::new, |entry| entry.storages.iter().map(storage_state).collect()),
                writers: entry.map_or(0, |entry| entry.writers),
                service: service.into(),
                busy_ms: 0,
                maintenance_until: until,
                tally: tally(row.id).map(wire_tally),
                held_ms: hold_down.map_or(0, |hold_down| u64::try_from(hold_down.left.as_millis()).unwrap_or(u64::MAX)),
                returns: hold_down.map_or(0, |hold_down| u32::try_from(hold_down.returns).unwrap_or(u32::MAX)),
                volumes: entry.map_or_else(Vec::new, |entry| entry.volumes.iter().map(volume).collect()),
                duplicates: table.duplicates.get(&row.id).map_or_else(Vec::new, |duplicates| {
                    let recent = duplicates.iter().filter(|(address, last_attempt)| {
                        self.clock.since(**last_attempt) < DUPLICATE_TTL && **address != row.transfer
                    });
                    recent.map(|(address, _)| address.clone()).collect()
                }),
                stopped: entry.is_some_and(|entry| entry.stopped),
                refusal: String::new(),
            }
        };
        let mut page = Vec::new();
        for (_, row) in table.rows.range((Bound::Excluded(after), Bound::Unbounded)) {
            if bytes == 0 {
                return (page, true);
            }
            let report = report(row);
            bytes = bytes.saturating_sub(report.encoded_len());
            page.push(report);
        }
        (page, false)
    }
}

fn wire_tally(tally: DrainTally) -> v1::Tally {
    let DrainTally { replicas, last, written, waiting, no_target, no_source } = tally;
    v1::Tally { replicas, last, written, waiting, no_target, no_source }
}

fn storage_state(report: &StorageReport) -> v1::StorageState {
    v1::StorageState {
        storage: report.storage.as_bytes().to_vec(),
        capacity: report.capacity,
        used: report.used,
        free: report.free,
        replicas: report.replicas,
        failed: report.failed,
        oldest_unverified_ms: report.oldest_unverified_ms,
        scrub: report.scrub.map(Into::into),
    }
}
