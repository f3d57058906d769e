//! Plans replica moves that even out the utilization of volumes.
//!
//! The utilization of a volume is the fraction of its capacity that replicas use. Its *share* is the number of bytes
//! that it would hold at the mean utilization of all participating volumes of its medium.
//!
//! 1. A move never reduces the number of copies: the new replica is created before the old one is deleted.
//! 2. No move puts two replicas on one host, or the replicas of a block into fewer racks than they are in.
//! 3. No move takes the source below its share or the target above it. Each move therefore reduces the imbalance by
//!    twice its length, so planning terminates and no byte moves twice.
//! 4. Only healthy blocks move. Repair comes first.
//! 5. No move leaves less than a tenth of a disk free, whatever else is on it. Volumes on one disk share the rest equally.
//! 6. No move changes the medium of a replica. The blocks of a stripe move as whole columns.

mod estimate;
pub mod foreground;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use types::storage_class::Medium;
use types::{BlockId, ByteSize, GenStamp, NodeId, StorageId};

use crate::model::stripe::{Column, Stripe};
use crate::model::{BlockLocation, BlockRow, BlockState};
use crate::planning::availability;
use crate::planning::placement::Candidate;
use crate::planning::repair::{self, Availability, ClusterFacts, Liveness, VolumeFacts};
use crate::planning::stripes;

/// The share of a disk that moves leave free (invariant 5).
const HEADROOM_PERCENT: u64 = 10;
/// The maximum number of targets tried for one replica, emptiest first. It exceeds the number of volumes in a rack,
/// because placement rules may exclude a whole rack.
const MAX_TARGETS_TRIED: usize = 1024;

/// A move of one replica, or of a stripe column that is identified by its first block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BalanceMove {
    pub block: BlockId,
    pub generation: GenStamp,
    pub length: ByteSize,
    pub source: BlockLocation,
    pub target: BlockLocation,
}

/// A volume that participates in a balance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BalancedVolume {
    pub location: BlockLocation,
    pub medium: Medium,
    pub capacity: u64,
    /// The bytes of its replicas after the planned moves.
    pub used: u64,
    /// The bytes of its replicas before the planned moves.
    pub used_before: u64,
    /// The bytes that it can still receive, in addition to the planned moves.
    room: u64,
    /// The bytes that it would hold at the mean utilization.
    share: u64,
}

impl BalancedVolume {
    const fn surplus(&self) -> u64 {
        self.used.saturating_sub(self.share)
    }

    const fn deficit(&self) -> u64 {
        self.share.saturating_sub(self.used)
    }

    /// Returns whether its disk has too little free space for its share of the replicas.
    pub const fn lacks_room(&self) -> bool {
        self.room < self.deficit()
    }

    /// Returns the distance from its share, in millionths of its capacity.
    fn distance(&self) -> u64 {
        millionths(self.used.abs_diff(self.share), self.capacity)
    }

    fn can_take(&self, length: u64) -> bool {
        self.deficit().min(self.room) >= length
    }

    fn rank_as_target(&self) -> Option<(u64, StorageId)> {
        self.can_take(1).then(|| (self.distance(), self.location.storage))
    }

    /// Returns the utilization after the planned moves, in millionths.
    pub fn fullness(&self) -> u64 {
        millionths(self.used, self.capacity)
    }
}

fn millionths(part: u64, whole: u64) -> u64 {
    u64::try_from(u128::from(part) * 1_000_000 / u128::from(whole.max(1))).unwrap_or(u64::MAX)
}

/// Plans a balance incrementally, one block or stripe at a time.
#[derive(Debug, Clone)]
pub struct BalancePlanner {
    volumes: BTreeMap<StorageId, BalancedVolume>,
    /// The volumes below their share, by medium and distance.
    targets: BTreeMap<Medium, BTreeSet<(u64, StorageId)>>,
    threshold_permille: u32,
    mean: u64,
}

/// Returns whether a volume can be a source or target of moves. Suspect and draining volumes cannot.
pub(super) fn participates(volume_facts: &VolumeFacts, facts: &ClusterFacts) -> bool {
    facts.is_available(volume_facts) && volume_facts.candidate.capacity > ByteSize::ZERO
}

/// Returns the bytes that moves may add to a disk (invariant 5).
pub(super) const fn room(volume: &Candidate) -> u64 {
    volume.free.get().saturating_sub(volume.capacity.get() / 100 * HEADROOM_PERCENT)
}

/// Returns the participating volumes. A plan is stale once this set changes.
pub fn participants(facts: &ClusterFacts) -> BTreeSet<StorageId> {
    facts
        .members
        .iter()
        .filter(|(_, volume_facts)| participates(volume_facts, facts))
        .map(|(storage, _)| *storage)
        .collect()
}

/// Returns the datanodes in service that do not participate yet: those that are suspect or flapping, or have not
/// reported to this leader. While there are any, it is unknown whether the cluster is balanced.
pub fn awaited(facts: &ClusterFacts) -> BTreeSet<NodeId> {
    let members = facts
        .members
        .values()
        .filter(|volume_facts| volume_facts.liveness != Liveness::Dead && !participates(volume_facts, facts));
    let volumes = members.map(|volume_facts| volume_facts.candidate.location);
    volumes.filter(|volume| facts.availability(*volume) == Availability::InService).map(|volume| volume.node).collect()
}

/// Adds the length of a committed block to each volume that has a replica of it.
pub fn add_block_usage(row: &BlockRow, used: &mut BTreeMap<StorageId, u64>) {
    for storage in row.volumes() {
        *used.entry(storage).or_default() += row.committed_bytes();
    }
}

impl BalancePlanner {
    /// Starts a plan. `used` has the total bytes of the replicas on each volume.
    pub fn new(facts: &ClusterFacts, used: &BTreeMap<StorageId, u64>, threshold_permille: u32) -> Self {
        let used_by = |storage: &StorageId| used.get(storage).copied().unwrap_or_default();
        let participating = || facts.members.iter().filter(|(_, member)| participates(member, facts));
        let totals = |medium: Option<Medium>| {
            participating().filter(|(_, member)| member.candidate.has_medium(medium)).fold(
                (0, 0),
                |(used, total_capacity), (storage, member)| {
                    (used + u128::from(used_by(storage)), total_capacity + u128::from(member.candidate.capacity.get()))
                },
            )
        };
        let media: BTreeMap<Medium, (u128, u128)> = Medium::ALL.map(|medium| (medium, totals(Some(medium)))).into();
        let volumes_on_disk = facts.sum_by_disk(|_| 1);
        let volume = |(storage, member): (&StorageId, &VolumeFacts)| {
            let capacity = member.candidate.capacity.get();
            let (total_used, total_capacity) = media[&member.candidate.medium];
            let share = total_used * u128::from(capacity) / total_capacity.max(1);
            let volume = BalancedVolume {
                location: member.candidate.location,
                medium: member.candidate.medium,
                capacity,
                used: used_by(storage),
                used_before: used_by(storage),
                room: room(&member.candidate) / volumes_on_disk(*storage),
                share: u64::try_from(share).unwrap_or(u64::MAX),
            };
            (*storage, volume)
        };
        let (total_used, total_capacity) = totals(None);
        let mean = u64::try_from(total_used * 1_000_000 / total_capacity.max(1)).unwrap_or(u64::MAX);
        let volumes: BTreeMap<StorageId, BalancedVolume> = participating().map(volume).collect();
        let mut targets: BTreeMap<Medium, BTreeSet<_>> = BTreeMap::new();
        for volume in volumes.values() {
            targets.entry(volume.medium).or_default().extend(volume.rank_as_target());
        }
        Self { volumes, targets, threshold_permille, mean }
    }

    /// Returns the mean utilization of all participating volumes, in millionths.
    pub const fn mean(&self) -> u64 {
        self.mean
    }

    pub fn volumes(&self) -> impl Iterator<Item = &BalancedVolume> {
        self.volumes.values()
    }

    /// Returns whether a volume deviates from its share by more than the threshold.
    pub fn is_outside(&self, volume: &BalancedVolume) -> bool {
        volume.distance() > u64::from(self.threshold_permille) * 1000
    }

    /// Returns whether all volumes are within the threshold.
    pub fn is_even(&self) -> bool {
        !self.volumes().any(|volume| self.is_outside(volume))
    }

    pub fn volume(&self, storage: StorageId) -> Option<&BalancedVolume> {
        self.volumes.get(&storage)
    }

    /// Returns whether a move from a volume could still bring some volume closer to the threshold.
    pub fn is_source(&self, volume: &BalancedVolume) -> bool {
        volume.surplus() > 0 && self.targets_for(volume).next().is_some()
    }

    /// Returns the volumes that may receive from a source, the emptiest first. One of the two must be outside the threshold.
    fn targets_for<'a>(&'a self, source: &'a BalancedVolume) -> impl Iterator<Item = &'a BalancedVolume> {
        let targets = self.targets[&source.medium].iter().rev().map(|(_, storage)| &self.volumes[storage]);
        targets.take_while(|target| self.is_outside(source) || self.is_outside(target)).take(MAX_TARGETS_TRIED)
    }

    /// Returns the move for a block, if any, and accounts for it in the plan.
    pub fn consider(&mut self, block: BlockId, row: &BlockRow, facts: &ClusterFacts) -> Option<BalanceMove> {
        if row.length == ByteSize::ZERO || !is_movable(row, facts) {
            return None;
        }
        let is_allowed = |source, target| respects_placement(row, source, target, facts);
        let (source, target) = self.choose_move(&row.replicas, row.length.get(), is_allowed)?;
        Some(BalanceMove { block, generation: row.generation, length: row.length, source, target })
    }

    /// Returns the move for one column of a stripe, if any, and accounts for it in the plan.
    pub fn consider_stripe(&mut self, stripe: &Stripe, facts: &ClusterFacts) -> Option<BalanceMove> {
        let mut columns: Vec<&Column> = stripe.columns.iter().filter(|_| stripes::is_settled(stripe, facts)).collect();
        columns
            .sort_by_key(|column| Reverse(self.volumes.get(&column.home.storage).map_or(0, BalancedVolume::surplus)));
        columns.into_iter().find_map(|column| {
            let is_allowed = |_, target| stripes::may_move(stripe, column, target, facts);
            let (source, target) = self.choose_move(&[column.home], column.bytes(), is_allowed)?;
            let (block, row) = &column.blocks[0];
            Some(BalanceMove {
                block: *block,
                generation: row.generation,
                length: ByteSize::new(column.bytes()),
                source,
                target,
            })
        })
    }

    /// Chooses the source and target for `length` bytes, and accounts for the move. Returns `None` if no pair is
    /// allowed.
    fn choose_move(
        &mut self,
        sources: &[BlockLocation],
        length: u64,
        is_allowed: impl Fn(BlockLocation, BlockLocation) -> bool,
    ) -> Option<(BlockLocation, BlockLocation)> {
        let sources = sources.iter().filter_map(|location| self.volumes.get(&location.storage));
        let (source, target) = sources
            .filter(|source| source.surplus() >= length)
            .filter_map(|source| {
                let fits =
                    |target: &&BalancedVolume| target.can_take(length) && is_allowed(source.location, target.location);
                Some((source, self.targets_for(source).find(fits)?))
            })
            .max_by_key(|(source, target)| (source.distance(), target.distance()))
            .map(|(source, target)| (source.location, target.location))?;
        self.update_volume(source.storage, |volume| volume.used -= length);
        self.update_volume(target.storage, |volume| {
            volume.used += length;
            volume.room -= length;
        });
        Some((source, target))
    }

    fn update_volume(&mut self, storage: StorageId, update: impl FnOnce(&mut BalancedVolume)) {
        let volume = self.volumes.get_mut(&storage).expect("the volume is known");
        let targets = self.targets.entry(volume.medium).or_default();
        targets.remove(&(volume.distance(), storage));
        update(volume);
        targets.extend(volume.rank_as_target());
    }
}

/// Returns whether a block is committed, not coded, and has exactly its wanted replicas, all healthy (invariant 4).
pub(super) fn is_movable(row: &BlockRow, facts: &ClusterFacts) -> bool {
    let health = repair::health(row, facts);
    row.state == BlockState::Committed
        && row.stripe.is_none()
        && row.recovery.is_none()
        && row.bad.is_empty()
        && health.unreachable == 0
        && health.counted == health.wanted
        && row.replicas.len() == health.wanted
}

/// Returns whether a move preserves the copies, distinct hosts and racks of a block (invariants 1 and 2).
pub(super) fn respects_placement(
    row: &BlockRow,
    source: BlockLocation,
    target: BlockLocation,
    facts: &ClusterFacts,
) -> bool {
    let volume = |location: &BlockLocation| facts.members.get(&location.storage);
    let Some(target_volume) = volume(&target) else { return false };
    if row.is_listed_on(target.storage) {
        return false;
    }
    let other_volumes = || row.replicas.iter().filter(|location| **location != source).filter_map(volume);
    let racks_before: BTreeSet<_> =
        row.replicas.iter().filter_map(volume).map(|volume| &volume.candidate.rack).collect();
    let racks_after: BTreeSet<_> =
        other_volumes().chain([target_volume]).map(|volume| &volume.candidate.rack).collect();
    other_volumes().all(|other| other.candidate.host != target_volume.candidate.host)
        && racks_after.len() >= racks_before.len()
        && may_remove_source(row, source.storage, target, facts)
}

/// Returns whether a planned move is still valid for the current row of its block.
pub fn is_sound(planned_move: &BalanceMove, row: &BlockRow, facts: &ClusterFacts) -> bool {
    let is_participant = |location: &BlockLocation| {
        facts.members.get(&location.storage).is_some_and(|member| participates(member, facts))
    };
    (row.generation, row.length) == (planned_move.generation, planned_move.length)
        && is_movable(row, facts)
        && row.replicas.contains(&planned_move.source)
        && is_participant(&planned_move.source)
        && is_participant(&planned_move.target)
        && respects_placement(row, planned_move.source, planned_move.target, facts)
}

/// Returns whether the planned move of a column is still valid for its stripe.
pub fn is_sound_column(planned_move: &BalanceMove, stripe: &Stripe, facts: &ClusterFacts) -> bool {
    let column = stripe.columns.iter().find(|column| column.home == planned_move.source);
    stripes::is_settled(stripe, facts)
        && column.is_some_and(|column| stripes::may_move(stripe, column, planned_move.target, facts))
}

/// Returns whether the source can be deleted once the target has its copy: enough other replicas are live and in
/// service (invariant 1).
pub fn may_remove_source(row: &BlockRow, source: StorageId, target: BlockLocation, facts: &ClusterFacts) -> bool {
    let mut row_after = row.clone();
    row_after.replicas.retain(|location| location.storage != source && location.storage != target.storage);
    row_after.replicas.push(target);
    let health = repair::health(&row_after, facts);
    health.live >= health.wanted
        && !health.short()
        && availability::keeps_margin(&row_after, availability::margin(row, facts), facts)
}

#[cfg(test)]
mod tests;
