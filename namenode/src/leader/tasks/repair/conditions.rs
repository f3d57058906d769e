//! The cluster conditions on which the results of a scan depend.

use std::collections::BTreeSet;

use namespace::margin::Outages;
use namespace::repair::{Availability, ClusterFacts, Liveness, VolumeFacts};
use namespace::view::{View, ViewError};
use namespace::{query, replica_index};
use types::{NodeId, StorageId, Timestamp};

use crate::datanodes::Topology;
use crate::leader::context::LeaderContext;
use crate::leader::tasks::BackgroundTask;

/// Up to this number of blocks, an audit is so quick that it follows every change, and provides all counts.
const MAX_QUICK_AUDIT: u64 = 10_000;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ScanConditions {
    pub(super) outages: Outages,
    pub(super) cluster: ClusterConditions,
    pub(super) volumes: VolumeConditions,
}

/// The conditions that concern all blocks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct ClusterConditions {
    pub(super) has_index: bool,
    /// Set if the survey provides the counts for its volumes.
    pub(super) is_large: bool,
    pub(super) is_reconciling: bool,
    /// The last request to reclaim space for which compaction has finished.
    pub(super) reclaimed: Option<Timestamp>,
    is_suspended: bool,
}

/// The conditions that concern only the blocks of some volumes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct VolumeConditions {
    /// Failed or absent volumes with blocks, and those that are silent for `repair_after`.
    pub(super) lost: BTreeSet<StorageId>,
    /// The lost volumes, and those that are dead, hung or not in service.
    pub(super) affected: BTreeSet<StorageId>,
    pub(super) draining: BTreeSet<StorageId>,
    pub(super) leaving: BTreeSet<NodeId>,
    pub(super) is_braked: bool,
    /// The number of volumes that are silent for `rebuild_delay`.
    overdue: usize,
}

/// Returns whether the survey covers a volume that has not failed.
pub(super) fn is_affected(member: &VolumeFacts, facts: &ClusterFacts) -> bool {
    let location = member.candidate.location;
    member.liveness == Liveness::Dead
        || facts.availability(location) != Availability::InService
        || facts.hung_volumes.contains(&location.storage)
}

/// Computes the current [`ScanConditions`].
#[derive(Debug, Default)]
pub(super) struct ConditionMonitor {
    /// The volumes that have blocks and are not in the topology.
    unknown: BTreeSet<StorageId>,
    /// The topology version for which `unknown` was computed.
    version: Option<u64>,
}

impl ConditionMonitor {
    /// Reads the volumes from the index at the next poll. A writer may have committed a block on one that had already failed.
    pub(super) const fn refresh(&mut self) {
        self.version = None;
    }

    pub(super) fn poll(
        &mut self,
        ctx: &LeaderContext,
        state: &dyn View,
        mut leaving: BTreeSet<NodeId>,
    ) -> Result<ScanConditions, ViewError> {
        let Topology { health, repair, delayed, outages, version, .. } = &*ctx.datanodes.topology();
        if self.version != Some(*version)
            && let Some(volumes) = replica_index::volume_bytes(state)?
        {
            self.unknown = volumes.into_keys().filter(|storage| !health.members.contains_key(storage)).collect();
            self.version = Some(*version);
        }
        let lost: BTreeSet<_> = dead_volumes(repair).chain(self.unknown.iter().copied()).collect();
        let affected =
            health.members.iter().filter(|(_, member)| is_affected(member, health)).map(|(storage, _)| storage);
        // A survey must not declare a datanode drained whose volumes it has not read.
        leaving.retain(|node| health.node_availability(*node) == Availability::Draining);
        let volumes = VolumeConditions {
            affected: affected.chain(&lost).copied().collect(),
            lost,
            draining: health.draining_volumes.clone(),
            leaving,
            is_braked: ctx.status.brake.update(&ctx.datanodes.heartbeat_ages(), ctx.settings.repair.mass_failure_share),
            overdue: dead_volumes(delayed).count(),
        };
        let has_index = self.version.is_some();
        let cluster = ClusterConditions {
            has_index,
            is_large: has_index && query::totals(state)?.blocks > MAX_QUICK_AUDIT,
            is_reconciling: ctx.status.restore.is_reconciling(),
            reclaimed: ctx.status.grace.compacted(),
            is_suspended: ctx.is_suspended(Some(BackgroundTask::Repair)),
        };
        Ok(ScanConditions { outages: outages.clone(), cluster, volumes })
    }
}

fn dead_volumes(facts: &ClusterFacts) -> impl Iterator<Item = StorageId> {
    facts.members.iter().filter(|(_, member)| member.liveness == Liveness::Dead).map(|(storage, _)| *storage)
}
