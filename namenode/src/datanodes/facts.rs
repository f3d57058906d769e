//! Builds the volume facts that the leader plans from, and the outages that are attached to background commands.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use namespace::availability::is_dependable_node;
use namespace::class::ClassTable;
use namespace::margin::Outages;
use namespace::placement::{Candidate, Policy};
use namespace::repair::{Availability, ClusterFacts, Liveness, VolumeFacts};
use namespace::row::{BlockLocation, NodeRow};
use proto::v1;
use types::{ByteSize, NodeId, StorageId};

use super::topology::Topology;
use super::{DatanodeEntry, DatanodeRegistry, media};

impl DatanodeRegistry {
    pub(crate) fn topology(&self) -> Arc<Topology> {
        self.topology.get(|version| self.build_topology(version))
    }

    /// Returns the facts for the repair planner, which use `repair_after` as the datanode timeout.
    pub(crate) fn repair_facts(&self) -> Arc<ClusterFacts> {
        self.topology().repair.clone()
    }

    /// Returns the facts for measuring redundancy, which use `dead_after` as the datanode timeout.
    pub(crate) fn health_facts(&self) -> Arc<ClusterFacts> {
        self.topology().health.clone()
    }

    /// Returns the facts for planning moves. `listed` holds the bytes that the metadata assigns to each volume. A
    /// volume's last report may predate recent moves, so unreported bytes are subtracted from its free space.
    pub(crate) fn balance_facts(&self, listed: &BTreeMap<StorageId, u64>) -> ClusterFacts {
        self.topology.require_arrivals();
        let shared = self.repair_facts();
        let reports: BTreeMap<_, _> = self
            .table()
            .heartbeats
            .values()
            .flat_map(|entry| &entry.storages)
            .map(|report| (report.storage, *report))
            .collect();
        let unreported = shared.sum_by_disk(|storage| {
            listed
                .get(&storage)
                .zip(reports.get(&storage))
                .map_or(0, |(listed, report)| listed.saturating_sub(report.used))
        });
        let mut facts = ClusterFacts::clone(&shared);
        for (storage, report) in &reports {
            if let Some(member) = facts.members.get_mut(storage) {
                member.candidate.free = ByteSize::new(report.free.saturating_sub(unreported(*storage)));
            }
        }
        facts.frozen()
    }

    fn build_topology(&self, version: u64) -> Topology {
        let classes = ClassTable::clone(&self.classes());
        let mut facts =
            ClusterFacts { policy: self.policy, classes, now: self.wall_clock.now(), ..ClusterFacts::default() };
        let mut volumes = VolumeLists::default();
        let mut heartbeat_ages = BTreeMap::new();
        let table = self.table();
        for row in table.rows.values() {
            let entry = table.heartbeats.get(&row.id);
            let availability = row.service().availability_at(facts.now);
            facts.node_states.extend((availability != Availability::InService).then_some((row.id, availability)));
            heartbeat_ages.insert(row.id, self.heartbeat_age(entry));
            volumes.add_node(row, entry, self.liveness(entry, Duration::MAX), availability);
        }
        facts.draining_volumes = table.draining_volumes.clone();
        // Release the lock before the sorting, so that heartbeats are not blocked.
        drop(table);
        facts.members = volumes.members.into_iter().collect();
        facts.disks = volumes.disks.into_iter().collect();
        facts.reserves = volumes.reserves.into_iter().collect();
        facts.hung_volumes = volumes.hung.into_iter().collect();
        let [health, repair, delayed] =
            views(facts, &heartbeat_ages, [self.dead_after, self.repair_after, self.rebuild_delay]);
        let mut outages = volumes.outages;
        outages.nodes.extend(
            heartbeat_ages.iter().filter(|(_, heartbeat_age)| **heartbeat_age > self.dead_after).map(|(node, _)| node),
        );
        Topology { health, repair, delayed, outages, version, by_space: Default::default() }
    }

    /// Returns the default rack rule.
    pub(crate) const fn spread_rule(&self) -> Policy {
        self.policy
    }

    /// Returns the location of a volume that has been reported as working, unless its datanode is dead.
    pub(crate) fn live_volume(&self, storage: StorageId) -> Option<BlockLocation> {
        let table = self.table();
        let node = *table.owners.get(&storage)?;
        let entry = table.heartbeats.get(&node).filter(|entry| self.heartbeat_age(Some(entry)) <= self.dead_after)?;
        entry
            .storages
            .iter()
            .any(|report| report.storage == storage && !report.failed)
            .then_some(BlockLocation { node, storage })
    }

    /// Returns the last known path of a volume that its running datanode no longer reports, or `None` for any other
    /// volume. The path is empty if this member has never received it.
    pub(crate) fn absent_volume(&self, BlockLocation { node, storage }: BlockLocation) -> Option<Vec<u8>> {
        let table = self.table();
        let entry = table
            .heartbeats
            .get(&node)
            .filter(|entry| self.liveness(Some(entry), self.dead_after) <= Liveness::Held)?;
        // A volume that could not be opened has no id, and is reported as failed.
        let is_reported = entry.storages.iter().any(|report| report.storage == storage)
            || entry.volumes.iter().any(|volume| volume.storage.is_empty());
        let former = entry.former_volumes.iter().find(|volume| volume.storage == storage.as_bytes());
        (!is_reported).then(|| former.map(|volume| volume.path.clone()).unwrap_or_default())
    }
}

/// The entries of [`ClusterFacts`], in the order of the datanodes.
#[derive(Default)]
struct VolumeLists {
    members: Vec<(StorageId, VolumeFacts)>,
    disks: Vec<(StorageId, u64)>,
    reserves: Vec<(StorageId, u64)>,
    hung: Vec<StorageId>,
    outages: Outages,
}

impl VolumeLists {
    fn add_node(
        &mut self,
        row: &NodeRow,
        entry: Option<&DatanodeEntry>,
        liveness: Liveness,
        availability: Availability,
    ) {
        let mut unusable = Vec::new();
        for &storage in &row.storages {
            let report = entry.and_then(|entry| entry.storages.iter().find(|report| report.storage == storage));
            let details = entry.and_then(|entry| entry.volume(storage));
            details.filter(|_| report.is_some()).into_iter().for_each(|details| self.add_details(storage, details));
            // A running datanode that does not report a volume has lost it.
            if entry.is_some() && report.is_none_or(|report| report.failed) {
                unusable.push(storage);
                continue;
            }
            let is_hung = details.is_some_and(|details| details.stalled);
            unusable.extend(is_hung.then_some(storage));
            let candidate = Candidate {
                location: BlockLocation { node: row.id, storage },
                host: row.host.clone(),
                rack: row.rack.clone(),
                medium: media::volume_medium(details),
                capacity: ByteSize::new(report.map_or(0, |report| report.capacity)),
                free: ByteSize::new(report.map_or(0, |report| report.free)),
                writers: entry.map_or(0, |entry| entry.writers),
            };
            // A hung volume is a target only if there is no other.
            let liveness = if is_hung { liveness.max(Liveness::Held) } else { liveness };
            self.members.push((storage, VolumeFacts { candidate, liveness }));
        }
        if !is_dependable_node(liveness, availability) || unusable.len() == row.storages.len() {
            self.outages.nodes.insert(row.id);
        } else {
            self.outages.volumes.extend(unusable);
        }
    }

    fn add_details(&mut self, storage: StorageId, details: &v1::VolumeDetails) {
        self.disks.extend((details.disk != 0).then_some((storage, details.disk)));
        self.reserves.push((storage, details.work_reserve));
        self.hung.extend(details.stalled.then_some(storage));
    }
}

/// Returns one view of the facts for each datanode timeout in `limits`. Equal views are shared.
fn views(
    facts: ClusterFacts,
    heartbeat_ages: &BTreeMap<NodeId, Duration>,
    limits: [Duration; 3],
) -> [Arc<ClusterFacts>; 3] {
    let with_dead = |mut facts: ClusterFacts, limit: Duration| {
        let silent =
            facts.members.values_mut().filter(|member| heartbeat_ages[&member.candidate.location.node] > limit);
        silent.for_each(|member| member.liveness = Liveness::Dead);
        Arc::new(facts.frozen())
    };
    let count_dead = |limit: Duration| heartbeat_ages.values().filter(|heartbeat_age| **heartbeat_age > limit).count();
    let longest = limits.into_iter().max().unwrap_or_default();
    let base = with_dead(facts, longest);
    let mut views = BTreeMap::from([(count_dead(longest), base.clone())]);
    limits.map(|limit| {
        views.entry(count_dead(limit)).or_insert_with(|| with_dead(ClusterFacts::clone(&base), limit)).clone()
    })
}
