//! The leader's knowledge of the volumes, from which all plans are made.

mod summaries;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use indexmap::IndexMap;
use rustc_hash::FxBuildHasher;
use types::storage_class::Medium;
use types::{ByteSize, NodeId, StorageId, Timestamp};

use crate::model::class::{ClassTable, StorageGoal};
use crate::model::margin::Margin;
use crate::model::{BlockLocation, BlockRow, ServiceState, SpreadRule};
use crate::planning::placement::Candidate;
pub use summaries::VolumeSummaries;

/// The current placement data and liveness of a volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeFacts {
    pub candidate: Candidate,
    pub liveness: Liveness,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Liveness {
    Alive,
    /// Held down because it flaps. It is a target only if there is no other.
    Held,
    /// Heartbeats are overdue. It still counts, but is the last choice as a source and never a target.
    Suspect,
    Dead,
}

/// The effective service state of a datanode or volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Availability {
    InService,
    /// It is being drained, or has been.
    Draining,
    /// It may be offline temporarily, and its replicas still count.
    Maintenance,
}

impl ServiceState {
    pub fn availability_at(self, now: Timestamp) -> Availability {
        match self {
            Self::Decommissioning | Self::Decommissioned => Availability::Draining,
            Self::Maintenance { until } if now < until => Availability::Maintenance,
            Self::InService | Self::Maintenance { .. } => Availability::InService,
        }
    }
}

/// The reason for which background work writes a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Protection,
    /// The work ends by freeing space, so it may use the reserves of the volumes.
    FreeingSpace,
}

/// The input to all planners: the known volumes and the cluster's settings. An unknown volume counts as dead.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClusterFacts {
    /// The known volumes. They are hashed because a scan looks up each replica many times, and keep their insertion
    /// order so that plans are reproducible.
    pub members: IndexMap<StorageId, VolumeFacts, FxBuildHasher>,
    /// The states of the datanodes that are not in service.
    pub node_states: BTreeMap<NodeId, Availability>,
    pub draining_volumes: BTreeSet<StorageId>,
    /// Volumes whose disk is unresponsive although their datanode is alive.
    pub hung_volumes: BTreeSet<StorageId>,
    /// The space of each volume that only [`Purpose::FreeingSpace`] may use. It is not part of the free space.
    pub reserves: BTreeMap<StorageId, u64>,
    /// The file system of each volume, where that is known.
    pub disks: BTreeMap<StorageId, u64>,
    /// The rack spread of blocks that have no rule of their own.
    pub policy: SpreadRule,
    pub classes: ClassTable,
    /// The time from which the ages of blocks are counted.
    pub now: Timestamp,
    /// Cached summaries of the volumes, set by [`Self::frozen`].
    pub summaries: Option<Arc<VolumeSummaries>>,
}

impl ClusterFacts {
    /// Returns a function that sums a value over the volumes on the file system of a volume, including that one.
    pub fn sum_by_disk(&self, value: impl Fn(StorageId) -> u64) -> impl Fn(StorageId) -> u64 {
        let mut sums: BTreeMap<u64, u64> = BTreeMap::new();
        for (storage, disk) in &self.disks {
            *sums.entry(*disk).or_default() += value(*storage);
        }
        move |storage| self.disks.get(&storage).map_or_else(|| value(storage), |disk| sums[disk])
    }

    /// Returns whether a volume is alive and in service, and thus a target of the first choice.
    pub(super) fn is_available(&self, volume: &VolumeFacts) -> bool {
        volume.liveness == Liveness::Alive && self.availability(volume.candidate.location) == Availability::InService
    }

    pub(super) fn available(&self) -> impl Iterator<Item = &Candidate> {
        self.members.values().filter(|volume| self.is_available(volume)).map(|volume| &volume.candidate)
    }

    /// Returns the replicas that can be copied, best first.
    pub fn sources<'a>(&self, replicas: impl IntoIterator<Item = &'a BlockLocation>) -> Vec<BlockLocation> {
        let mut live_volumes: Vec<&VolumeFacts> =
            replicas.into_iter().filter_map(|location| self.live(location)).collect();
        live_volumes
            .sort_by_key(|volume| (volume.liveness, volume.candidate.writers, volume.candidate.location.storage));
        live_volumes.iter().map(|volume| volume.candidate.location).collect()
    }

    /// Returns the storage that its class requests for a block.
    pub fn goal(&self, row: &BlockRow) -> StorageGoal {
        let goal = self.classes.goal(row, self.now);
        let racks = if goal.stage.code.is_some() { self.rule(row).racks(row.wanted.into()) } else { 0 };
        StorageGoal { extra_racks: racks.saturating_sub(2) as u8, ..goal }
    }

    /// Returns the margin that the files and the class of a block request.
    pub fn wanted_margin(&self, row: &BlockRow) -> Margin {
        Margin::requirements(row, &self.classes.goal(row, self.now), self.rule(row))
    }

    /// Returns the number of good replicas that a block should have. A formerly erasure-coded block needs enough to
    /// tolerate as many failures as its code did.
    pub fn copies(&self, row: &BlockRow) -> usize {
        match row.was_coded {
            Some(_) if row.stripe.is_none() => row.copies().max(self.wanted_margin(row).hosts as usize + 1),
            _ => row.copies(),
        }
    }

    /// Returns the bytes that work with a purpose may write to a volume.
    pub fn usable_space(&self, volume: &Candidate, purpose: Purpose) -> ByteSize {
        let reserve = self.reserves.get(&volume.location.storage).filter(|_| purpose == Purpose::FreeingSpace);
        ByteSize::new(volume.free.get().saturating_add(reserve.copied().unwrap_or(0)))
    }

    /// Returns the good replicas of a block that can be copied, best first, and then the damaged ones, which have intact chunks.
    pub fn all_sources(&self, row: &BlockRow) -> Vec<BlockLocation> {
        [self.sources(&row.replicas), self.sources(&row.bad)].concat()
    }

    /// Returns the replicas that are not on a medium, if one is requested.
    pub fn misplaced<'a>(
        &'a self,
        row: &'a BlockRow,
        medium: Option<Medium>,
    ) -> impl Iterator<Item = &'a BlockLocation> {
        let is_on_other_medium = move |location: &&BlockLocation| {
            self.members.get(&location.storage).is_some_and(|volume| !volume.candidate.has_medium(medium))
        };
        row.replicas.iter().filter(is_on_other_medium)
    }

    /// Returns the volume of a replica, unless it is dead or unknown.
    pub fn live(&self, location: &BlockLocation) -> Option<&VolumeFacts> {
        self.members.get(&location.storage).filter(|volume| volume.liveness != Liveness::Dead)
    }

    /// Returns the volume of a replica that counts toward replication. Such a volume is live and in service, or in
    /// maintenance.
    pub(super) fn counted(&self, location: &BlockLocation) -> Option<&VolumeFacts> {
        let is_counted = |volume: &&VolumeFacts| match self.availability(*location) {
            Availability::InService => volume.liveness != Liveness::Dead,
            Availability::Draining => false,
            Availability::Maintenance => true,
        };
        self.members.get(&location.storage).filter(is_counted)
    }

    /// Returns the spread rule that applies to a block.
    pub fn rule(&self, row: &BlockRow) -> SpreadRule {
        row.spread.unwrap_or(self.policy)
    }

    /// Returns the effective service state of a volume.
    pub fn availability(&self, location: BlockLocation) -> Availability {
        if self.draining_volumes.contains(&location.storage) {
            Availability::Draining
        } else {
            self.node_availability(location.node)
        }
    }

    /// Returns whether a volume could take a copy of a block if it were healthy and had room.
    pub(super) fn admits(&self, volume: &Candidate, row: &BlockRow) -> bool {
        !row.is_listed_on(volume.location.storage) && self.adds_host(volume, row)
    }

    /// Returns whether a good replica on a volume would count as a further copy of a block.
    pub(super) fn adds_host(&self, volume: &Candidate, row: &BlockRow) -> bool {
        let occupies_host = |replica: &BlockLocation| {
            !self.draining_volumes.contains(&replica.storage)
                && self.live(replica).is_some_and(|member| member.candidate.host == volume.host)
        };
        self.availability(volume.location) == Availability::InService && !row.replicas.iter().any(occupies_host)
    }

    pub fn node_availability(&self, node: NodeId) -> Availability {
        self.node_states.get(&node).copied().unwrap_or(Availability::InService)
    }
}
