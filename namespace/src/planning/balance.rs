//! Plans moves of replicas that even out how full the volumes are: facts and rows in, moves out.
//!
//! The usage of a volume is the share of its capacity that replicas take. The volumes of one medium that take part have a mean; each
//! should hold its share of it.
//!
//! 1. A block that is moved has all its copies before and after: the new one is made before the old one is given up.
//! 2. No move puts two replicas on one host, or the replicas of a block into fewer racks than they are in.
//! 3. No move takes a volume below its share, or another one above. So each makes the volumes more even by twice its
//!    length: planning comes to an end, and no byte moves twice.
//! 4. Only what is well moves: repair comes first.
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
use crate::planning::repair::{self, Availability, Facts, Liveness, Member};
use crate::planning::stripes;

/// The share of a disk that moves leave free (invariant 5).
const HEADROOM_PERCENT: u64 = 10;
/// The targets that are tried for one replica, the emptiest first. It exceeds the volumes of a rack, which the rules may all exclude.
const MAX_TRIED: usize = 1024;

/// One replica to be moved, or a column of a stripe under the name of its first block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Move {
    pub block: BlockId,
    pub generation: GenStamp,
    pub length: ByteSize,
    pub source: BlockLocation,
    pub target: BlockLocation,
}

/// A volume that takes part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Volume {
    pub location: BlockLocation,
    pub medium: Medium,
    pub capacity: u64,
    /// By replicas, with what is planned.
    pub used: u64,
    /// By replicas, without.
    pub used_before: u64,
    /// What it has room for, besides what is planned.
    room: u64,
    /// Of the mean.
    share: u64,
}

impl Volume {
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

    /// Parts of a million of its capacity that it is from its share.
    fn distance(&self) -> u64 {
        millionths(self.used.abs_diff(self.share), self.capacity)
    }

    fn can_take(&self, length: u64) -> bool {
        self.deficit().min(self.room) >= length
    }

    fn rank_as_target(&self) -> Option<(u64, StorageId)> {
        self.can_take(1).then(|| (self.distance(), self.location.storage))
    }

    /// Parts of a million of its capacity that it is full, with what is planned.
    pub fn fullness(&self) -> u64 {
        millionths(self.used, self.capacity)
    }
}

fn millionths(part: u64, whole: u64) -> u64 {
    u64::try_from(u128::from(part) * 1_000_000 / u128::from(whole.max(1))).unwrap_or(u64::MAX)
}

/// A plan in the making. Block by block it is asked what to move.
#[derive(Debug, Clone)]
pub struct Plan {
    volumes: BTreeMap<StorageId, Volume>,
    /// The volumes below their share, by medium and distance.
    targets: BTreeMap<Medium, BTreeSet<(u64, StorageId)>>,
    threshold_permille: u32,
    mean: u64,
}

/// Whether a volume takes part: what is suspect or leaves neither gives nor takes.
pub(super) fn takes_part(member: &Member, facts: &Facts) -> bool {
    facts.is_available(member) && member.candidate.capacity > ByteSize::ZERO
}

/// Returns the bytes that moves may add to a disk (invariant 5).
pub(super) const fn room(volume: &Candidate) -> u64 {
    volume.free.get().saturating_sub(volume.capacity.get() / 100 * HEADROOM_PERCENT)
}

/// The volumes that take part. When others do, a plan is out of date.
pub fn participants(facts: &Facts) -> BTreeSet<StorageId> {
    facts.members.iter().filter(|(_, member)| takes_part(member, facts)).map(|(storage, _)| *storage).collect()
}

/// The datanodes in service that do not take part, and may yet: those that are silent and not dead, that were not heard of
/// since the leader began, or that come and go. While there is one, it is not known whether the volumes are even.
pub fn awaited(facts: &Facts) -> BTreeSet<NodeId> {
    let members =
        facts.members.values().filter(|member| member.liveness != Liveness::Dead && !takes_part(member, facts));
    let volumes = members.map(|member| member.candidate.location);
    volumes.filter(|volume| facts.availability(*volume) == Availability::InService).map(|volume| volume.node).collect()
}

/// Adds what a block takes on each volume.
pub fn weigh(row: &BlockRow, used: &mut BTreeMap<StorageId, u64>) {
    for storage in row.volumes() {
        *used.entry(storage).or_default() += row.committed_bytes();
    }
}

impl Plan {
    /// `used` is what the replicas of all blocks take on each volume.
    pub fn new(facts: &Facts, used: &BTreeMap<StorageId, u64>, threshold_permille: u32) -> Self {
        let of = |storage: &StorageId| used.get(storage).copied().unwrap_or_default();
        let parts = || facts.members.iter().filter(|(_, member)| takes_part(member, facts));
        let totals = |medium: Option<Medium>| {
            parts().filter(|(_, member)| member.candidate.has_medium(medium)).fold(
                (0, 0),
                |(used, all), (storage, member)| {
                    (used + u128::from(of(storage)), all + u128::from(member.candidate.capacity.get()))
                },
            )
        };
        let media: BTreeMap<Medium, (u128, u128)> = Medium::ALL.map(|medium| (medium, totals(Some(medium)))).into();
        let sharers = facts.sum_by_disk(|_| 1);
        let volume = |(storage, member): (&StorageId, &Member)| {
            let capacity = member.candidate.capacity.get();
            let (all_used, all) = media[&member.candidate.medium];
            let share = all_used * u128::from(capacity) / all.max(1);
            let volume = Volume {
                location: member.candidate.location,
                medium: member.candidate.medium,
                capacity,
                used: of(storage),
                used_before: of(storage),
                room: room(&member.candidate) / sharers(*storage),
                share: u64::try_from(share).unwrap_or(u64::MAX),
            };
            (*storage, volume)
        };
        let (all_used, all) = totals(None);
        let mean = u64::try_from(all_used * 1_000_000 / all.max(1)).unwrap_or(u64::MAX);
        let volumes: BTreeMap<StorageId, Volume> = parts().map(volume).collect();
        let mut targets: BTreeMap<Medium, BTreeSet<_>> = BTreeMap::new();
        for volume in volumes.values() {
            targets.entry(volume.medium).or_default().extend(volume.rank_as_target());
        }
        Self { volumes, targets, threshold_permille, mean }
    }

    /// How full all are together, in parts of a million.
    pub const fn mean(&self) -> u64 {
        self.mean
    }

    pub fn volumes(&self) -> impl Iterator<Item = &Volume> {
        self.volumes.values()
    }

    /// Whether a volume is further from its share than it may be.
    pub fn is_outside(&self, volume: &Volume) -> bool {
        volume.distance() > u64::from(self.threshold_permille) * 1000
    }

    /// Whether no volume is.
    pub fn is_even(&self) -> bool {
        !self.volumes().any(|volume| self.is_outside(volume))
    }

    pub fn volume(&self, storage: StorageId) -> Option<&Volume> {
        self.volumes.get(&storage)
    }

    /// Returns whether a move from a volume could still bring some volume closer to the threshold.
    pub fn is_source(&self, volume: &Volume) -> bool {
        volume.surplus() > 0 && self.targets_for(volume).next().is_some()
    }

    /// Returns the volumes that may receive from a source, the emptiest first. One of the two must be outside the threshold.
    fn targets_for<'a>(&'a self, source: &'a Volume) -> impl Iterator<Item = &'a Volume> {
        let targets = self.targets[&source.medium].iter().rev().map(|(_, storage)| &self.volumes[storage]);
        targets.take_while(|target| self.is_outside(source) || self.is_outside(target)).take(MAX_TRIED)
    }

    /// What to move of a block, if anything; the plan counts on it from then on.
    pub fn consider(&mut self, block: BlockId, row: &BlockRow, facts: &Facts) -> Option<Move> {
        if row.length == ByteSize::ZERO || !is_well(row, facts) {
            return None;
        }
        let is_allowed = |source, target| keeps_the_rules(row, source, target, facts);
        let (source, target) = self.choose(&row.replicas, row.length.get(), is_allowed)?;
        Some(Move { block, generation: row.generation, length: row.length, source, target })
    }

    /// Returns the column of a stripe to move, if any. The plan counts on it from then on.
    pub fn consider_stripe(&mut self, stripe: &Stripe, facts: &Facts) -> Option<Move> {
        let mut columns: Vec<&Column> = stripe.columns.iter().filter(|_| stripes::is_settled(stripe, facts)).collect();
        columns.sort_by_key(|column| Reverse(self.volumes.get(&column.home.storage).map_or(0, Volume::surplus)));
        columns.into_iter().find_map(|column| {
            let is_allowed = |_, target| stripes::may_move(stripe, column, target, facts);
            let (source, target) = self.choose(&[column.home], column.bytes(), is_allowed)?;
            let (block, row) = &column.blocks[0];
            Some(Move {
                block: *block,
                generation: row.generation,
                length: ByteSize::new(column.bytes()),
                source,
                target,
            })
        })
    }

    /// Chooses the source and the target for `length` bytes, and counts the move.
    fn choose(
        &mut self,
        sources: &[BlockLocation],
        length: u64,
        is_allowed: impl Fn(BlockLocation, BlockLocation) -> bool,
    ) -> Option<(BlockLocation, BlockLocation)> {
        let sources = sources.iter().filter_map(|location| self.volumes.get(&location.storage));
        let (source, target) = sources
            .filter(|source| source.surplus() >= length)
            .filter_map(|source| {
                let fits = |target: &&Volume| target.can_take(length) && is_allowed(source.location, target.location);
                Some((source, self.targets_for(source).find(fits)?))
            })
            .max_by_key(|(source, target)| (source.distance(), target.distance()))
            .map(|(source, target)| (source.location, target.location))?;
        self.change(source.storage, |volume| volume.used -= length);
        self.change(target.storage, |volume| {
            volume.used += length;
            volume.room -= length;
        });
        Some((source, target))
    }

    fn change(&mut self, storage: StorageId, change: impl FnOnce(&mut Volume)) {
        let volume = self.volumes.get_mut(&storage).expect("it was found among the volumes");
        let targets = self.targets.entry(volume.medium).or_default();
        targets.remove(&(volume.distance(), storage));
        change(volume);
        targets.extend(volume.rank_as_target());
    }
}

/// Invariant 4.
pub(super) fn is_well(row: &BlockRow, facts: &Facts) -> bool {
    let health = repair::health(row, facts);
    row.state == BlockState::Committed
        && row.stripe.is_none()
        && row.recovery.is_none()
        && row.bad.is_empty()
        && health.unreachable == 0
        && health.counted == health.wanted
        && row.replicas.len() == health.wanted
}

/// Invariants 1 and 2.
pub(super) fn keeps_the_rules(row: &BlockRow, source: BlockLocation, target: BlockLocation, facts: &Facts) -> bool {
    let member = |location: &BlockLocation| facts.members.get(&location.storage);
    let Some(new) = member(&target) else { return false };
    if row.is_listed_on(target.storage) {
        return false;
    }
    let others = || row.replicas.iter().filter(|location| **location != source).filter_map(member);
    let before: BTreeSet<_> = row.replicas.iter().filter_map(member).map(|member| &member.candidate.rack).collect();
    let after: BTreeSet<_> = others().chain([new]).map(|member| &member.candidate.rack).collect();
    others().all(|other| other.candidate.host != new.candidate.host)
        && after.len() >= before.len()
        && may_give_up(row, source.storage, target, facts)
}

/// Whether what was planned still makes sense for a block as it is now.
pub fn is_sound(step: &Move, row: &BlockRow, facts: &Facts) -> bool {
    let takes =
        |location: &BlockLocation| facts.members.get(&location.storage).is_some_and(|member| takes_part(member, facts));
    (row.generation, row.length) == (step.generation, step.length)
        && is_well(row, facts)
        && row.replicas.contains(&step.source)
        && takes(&step.source)
        && takes(&step.target)
        && keeps_the_rules(row, step.source, step.target, facts)
}

/// Returns whether the planned move of a column still makes sense for its stripe.
pub fn is_sound_column(step: &Move, stripe: &Stripe, facts: &Facts) -> bool {
    let column = stripe.columns.iter().find(|column| column.home == step.source);
    stripes::is_settled(stripe, facts)
        && column.is_some_and(|column| stripes::may_move(stripe, column, step.target, facts))
}

/// Whether the source may be given up, now that the copy on the target is made: enough others answer, and stay (invariant 1).
pub fn may_give_up(row: &BlockRow, source: StorageId, target: BlockLocation, facts: &Facts) -> bool {
    let mut after = row.clone();
    after.replicas.retain(|location| location.storage != source && location.storage != target.storage);
    after.replicas.push(target);
    let health = repair::health(&after, facts);
    health.live >= health.wanted
        && !health.short()
        && availability::keeps_margin(&after, availability::margin(row, facts), facts)
}

#[cfg(test)]
mod tests;
