//! Plans the steps that restore the replication of a block.
//!
//! 1. No plan removes the last good replica on a live storage, or goes below the wanted number of them.
//! 2. No plan puts two replicas on one host, except to move one off a volume that is drained.
//! 3. A replica is never copied to a storage that holds, or is still deleting, one of the same block, except to complete a former one
//!    or to replace a damaged one of a block without a good one.
//! 4. A replica on a draining datanode or volume is a source but does not count. One on a datanode in maintenance
//!    counts even while it is offline, but never justifies a removal.
//! 5. A block with enough replicas in too few racks first gets a copy in another rack. One of the replicas that share a
//!    rack is then removed as surplus.
//! 6. No plan takes a block below both its present and its wanted margin.

pub mod drain;
pub mod stability;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use types::BlockId;
use types::storage_class::Medium;

use crate::model::margin::Margin;
use crate::model::{BlockLocation, BlockRow, BlockState, SpreadRule};
use crate::planning::availability;
pub use crate::planning::facts::{Availability, ClusterFacts, Liveness, Purpose, VolumeFacts, VolumeSummaries};
use crate::planning::placement::{self, Candidate, Neighbour};
use crate::planning::sampler::SampleScope;

/// The next repair action for a block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RepairStep {
    /// Pull a copy from one of the sources, best first.
    Copy { sources: Vec<BlockLocation>, target: BlockLocation },
    /// Remove a surplus good replica, or one on a dead storage that has been replaced.
    RemoveExcess { replica: BlockLocation },
    /// Remove a damaged or former replica that is no longer needed, or a damaged one that blocks the only target for a good one.
    DropBad { replica: BlockLocation },
}

/// The priority of a repair. Smaller values are more urgent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Urgency {
    /// Whether the step only cleans up. Copies come first.
    pub is_cleanup: bool,
    /// The margin in hosts plus one, which is 1 for a last replica.
    pub live: usize,
    /// The margin in racks plus one.
    pub racks: usize,
}

impl Urgency {
    /// The urgency of a move, which comes after every repair.
    pub const LOWEST: Self = Self { is_cleanup: true, live: usize::MAX, racks: usize::MAX };

    /// Returns the urgency of a repair of data with this margin.
    pub fn from_margin(margin: Margin) -> Self {
        let copies = |spare: i8| usize::try_from(i16::from(spare) + 1).unwrap_or(0);
        Self { is_cleanup: false, live: copies(margin.hosts), racks: copies(margin.racks) }
    }
}

/// The replica counts of a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Health {
    pub wanted: usize,
    /// The number of good replicas on live storages.
    pub live: usize,
    /// The number of hosts with a good replica that is live and in service, or in maintenance.
    pub counted: usize,
    /// The number of good replicas on dead or unknown storages.
    pub unreachable: usize,
    pub bad: usize,
}

impl Health {
    /// Returns whether no good replica is currently readable.
    pub const fn missing(&self) -> bool {
        self.live == 0
    }

    /// Returns whether the block is under-replicated.
    pub const fn short(&self) -> bool {
        self.counted < self.wanted
    }
}

pub fn health(row: &BlockRow, facts: &ClusterFacts) -> Health {
    let live = row.replicas.iter().filter(|location| facts.live(location).is_some()).count();
    let counted = count_hosts(row.replicas.iter().filter_map(|location| facts.counted(location)));
    let wanted = facts.copies(row);
    let unreachable = row.replicas.len() - live;
    Health { wanted, live, counted, unreachable, bad: row.bad.len() }
}

/// Returns whether a block lacks replicas only because it requests an unusual number, and every host has one.
///
/// MapReduce requests ten replicas of its job files in a cluster of any size.
pub fn is_on_every_host(row: &BlockRow, facts: &ClusterFacts) -> bool {
    const USUAL_COPIES: u8 = 3;
    let counted = || row.replicas.iter().filter_map(|location| facts.counted(location));
    let has_replica = |volume: &VolumeFacts| counted().any(|member| member.candidate.host == volume.candidate.host);
    row.wanted > USUAL_COPIES
        && row.was_coded.is_none()
        && !row.replicas.is_empty()
        && counted().count() == row.replicas.len()
        && facts.members.values().all(has_replica)
}

/// Returns whether a complete block is in fewer racks than its policy requires. A cluster with one rack does not violate the default policy.
pub fn is_crowded(row: &BlockRow, facts: &ClusterFacts) -> bool {
    let counted = || row.replicas.iter().filter_map(|location| facts.counted(location));
    let racks: BTreeSet<&str> = counted().map(|member| member.candidate.rack.as_str()).collect();
    let is_default = row.spread.is_none() && facts.rule(row) == SpreadRule::default();
    let has_other_rack = || facts.rack_census(None).staying.keys().any(|rack| !racks.contains(rack.as_str()));
    count_hosts(counted()) >= facts.copies(row)
        && racks.len() < wanted_racks(row, facts)
        && (!is_default || has_other_rack())
}

fn wanted_racks(row: &BlockRow, facts: &ClusterFacts) -> usize {
    facts.wanted_margin(row).racks as usize + 1
}

/// Returns whether a block has a replica on another medium than its class requests.
pub fn is_misplaced(row: &BlockRow, facts: &ClusterFacts) -> bool {
    facts.misplaced(row, facts.goal(row).stage.medium).next().is_some()
}

/// Returns the next repair step for a block and its urgency. Returns `None` if the block is healthy, unreadable or not
/// committed, or if no step is possible. Blocks of stripes are planned together, in module `stripes`.
pub fn plan(block: BlockId, row: &BlockRow, facts: &ClusterFacts, seed: u64) -> Option<(Urgency, RepairStep)> {
    plan_for(Purpose::Protection, (block, row), facts, seed)
}

/// Returns whether repair would copy an open block if it were committed.
pub fn awaits_commit(block: BlockId, row: &BlockRow, facts: &ClusterFacts) -> bool {
    // The row of a journal has no length, which would fit on a full volume.
    let length = if row.length.get() == 0 { types::journal::MAX_LENGTH } else { row.length };
    let committed = BlockRow { state: BlockState::Committed, length, ..row.clone() };
    matches!(plan(block, &committed, facts, 0), Some((_, RepairStep::Copy { .. })))
}

/// Returns the same as [`plan`], with the space that a purpose may use.
pub(super) fn plan_for(
    purpose: Purpose,
    (block, row): (BlockId, &BlockRow),
    facts: &ClusterFacts,
    seed: u64,
) -> Option<(Urgency, RepairStep)> {
    let is_live = row.replicas.iter().any(|location| facts.live(location).is_some());
    if row.state != BlockState::Committed || row.stripe.is_some() || !is_live {
        return None;
    }
    let wanted_copies = facts.copies(row);
    let urgency = |is_cleanup| Urgency { is_cleanup, ..Urgency::from_margin(availability::margin(row, facts)) };
    let counted: Vec<&VolumeFacts> = row.replicas.iter().filter_map(|location| facts.counted(location)).collect();
    let planner = CopyPlanner { row, facts, counted: &counted, purpose, seed: block_seed(block, seed) };
    if count_hosts(counted.iter().copied()) < wanted_copies {
        return Some((urgency(false), planner.copy_to_any_rack().or_else(|| drop_corrupt_replica(row, facts))?));
    }
    // Only live replicas that are not draining can justify a removal (invariant 4).
    let reliable_volumes: Vec<&VolumeFacts> =
        counted.iter().copied().filter(|member| member.liveness != Liveness::Dead).collect();
    if count_hosts(reliable_volumes.iter().copied()) < wanted_copies {
        return None;
    }
    // A replica in maintenance still counts for its rack.
    if reliable_volumes.len() <= wanted_copies
        && let Some(step) = planner.copy_to_another_rack()
    {
        return Some((urgency(false), step));
    }
    Some((urgency(true), plan_cleanup(row, facts, &reliable_volumes, wanted_copies, block_seed(block, seed))?))
}

/// Returns a copy for a block without a good replica, from its former replicas and the intact chunks of damaged ones. It may fail.
pub fn salvage(block: BlockId, row: &BlockRow, facts: &ClusterFacts, seed: u64) -> Option<RepairStep> {
    let planner = CopyPlanner { row, facts, counted: &[], purpose: Purpose::Protection, seed: block_seed(block, seed) };
    if is_salvageable(row, facts) { planner.copy_to_any_rack() } else { None }
}

/// Like [`salvage`], but builds the copy beside a damaged replica, which it then replaces. It may thus use the work reserve.
///
/// Datanodes below cluster level 5 would delete the damaged replica first.
pub fn salvage_in_place(row: &BlockRow, facts: &ClusterFacts) -> Option<RepairStep> {
    let planner = CopyPlanner { row, facts, counted: &[], purpose: Purpose::FreeingSpace, seed: 0 };
    let has_room = |location: &BlockLocation| {
        let volume = facts.live(location).filter(|_| availability::is_running(location, facts));
        volume.is_some_and(|volume| facts.usable_space(&volume.candidate, planner.purpose) >= row.length)
    };
    let target = row.bad.iter().copied().find(has_room).filter(|_| is_salvageable(row, facts))?;
    Some(planner.copy_to(target))
}

fn is_salvageable(row: &BlockRow, facts: &ClusterFacts) -> bool {
    let has_sources = facts.sources(&row.bad).len() >= 2 || !facts.sources(row.former()).is_empty();
    row.state == BlockState::Committed && row.stripe.is_none() && health(row, facts).missing() && has_sources
}

/// Returns the replicas that must be read and found good before a surplus one is removed.
///
/// Returns `None` if the surplus replica is not live and at least two live replicas remain.
pub fn to_verify(row: &BlockRow, facts: &ClusterFacts, surplus: BlockLocation) -> Option<Vec<BlockLocation>> {
    let is_survivor = |location: &&BlockLocation| **location != surplus && facts.live(location).is_some();
    let survivors: Vec<BlockLocation> = row.replicas.iter().filter(is_survivor).copied().collect();
    (facts.live(&surplus).is_some() || survivors.len() < 2).then_some(survivors)
}

/// Returns the number of distinct hosts. Replicas on one host fail together, so they count once.
fn count_hosts<'a>(members: impl Iterator<Item = &'a VolumeFacts>) -> usize {
    members.map(|member| member.candidate.host.as_str()).collect::<BTreeSet<_>>().len()
}

/// Chooses the target of one more copy of a block.
struct CopyPlanner<'a> {
    row: &'a BlockRow,
    facts: &'a ClusterFacts,
    counted: &'a [&'a VolumeFacts],
    purpose: Purpose,
    seed: u64,
}

impl CopyPlanner<'_> {
    fn copy_to_any_rack(&self) -> Option<RepairStep> {
        let constraints = (&self.neighbours()[..], self.facts.rule(self.row));
        let sample =
            self.facts.sample_beside(self.medium(), constraints, self.seed, |volume| self.can_hold_copy(volume));
        let best_target = |liveness| self.best_target(&|member| member.liveness == liveness);
        let target = sample.map(|volume| volume.location).or_else(|| best_target(Liveness::Alive));
        target.or_else(|| best_target(Liveness::Held)).map(|target| self.copy_to(target))
    }

    /// Returns a copy to another rack, if the replicas that count share too few (invariant 5). The surplus that it causes is removed
    /// before the next one is planned.
    fn copy_to_another_rack(&self) -> Option<RepairStep> {
        let used_racks: BTreeSet<&str> = self.counted.iter().map(|member| member.candidate.rack.as_str()).collect();
        if used_racks.len() >= wanted_racks(self.row, self.facts)
            || self.facts.sampler(None).is_some_and(|sampler| !sampler.has_rack_outside(&used_racks))
        {
            return None;
        }
        let is_in_unused_rack = |member: &VolumeFacts| {
            member.liveness == Liveness::Alive && !used_racks.contains(member.candidate.rack.as_str())
        };
        let scope = SampleScope::OutsideRacks(used_racks.clone());
        let sample = self.facts.sample(self.medium(), &scope, self.seed, |volume| self.can_hold_copy(volume));
        sample
            .map(|volume| volume.location)
            .or_else(|| self.best_target(&is_in_unused_rack))
            .map(|target| self.copy_to(target))
    }

    /// Returns the best eligible volume. That of a former replica comes last: it has just failed, which its heartbeats may not show yet.
    fn best_target(&self, is_eligible: &dyn Fn(&VolumeFacts) -> bool) -> Option<BlockLocation> {
        let Self { row, facts, purpose, .. } = *self;
        let may_complete = |volume: &VolumeFacts| {
            is_eligible(volume)
                && availability::is_running(&volume.candidate.location, facts)
                && facts.usable_space(&volume.candidate, purpose) >= row.length
                && facts.adds_host(&volume.candidate, row)
        };
        let former = || row.former().iter().copied().find(|location| facts.live(location).is_some_and(may_complete));
        self.best_unused_volume(is_eligible).or_else(former)
    }

    /// Ranks all eligible volumes without a replica, and returns the best.
    fn best_unused_volume(&self, is_eligible: &dyn Fn(&VolumeFacts) -> bool) -> Option<BlockLocation> {
        let Self { row, facts, purpose, seed, .. } = *self;
        if facts.room_summary(purpose).largest < row.length {
            return None;
        }
        let may_hold = |member: &&VolumeFacts| is_eligible(member) && self.can_hold_copy(&member.candidate);
        let with_usable_space = |member: &VolumeFacts| Candidate {
            free: facts.usable_space(&member.candidate, purpose),
            ..member.candidate.clone()
        };
        let mut candidates: Vec<Candidate> = facts.members.values().filter(may_hold).map(with_usable_space).collect();
        let medium = self.medium();
        if candidates.iter().any(|candidate| candidate.has_medium(medium)) {
            candidates.retain(|candidate| candidate.has_medium(medium));
        }
        placement::extend(&candidates, &self.neighbours(), 1, None, facts.rule(row), seed).pop()
    }

    fn can_hold_copy(&self, volume: &Candidate) -> bool {
        self.facts.usable_space(volume, self.purpose) >= self.row.length && self.facts.admits(volume, self.row)
    }

    fn medium(&self) -> Option<Medium> {
        self.facts.goal(self.row).stage.medium
    }

    fn neighbours(&self) -> Vec<Neighbour<'_>> {
        self.counted
            .iter()
            .map(|member| Neighbour { host: &member.candidate.host, rack: &member.candidate.rack })
            .collect()
    }

    fn copy_to(&self, target: BlockLocation) -> RepairStep {
        let former = self.facts.sources(self.row.former().iter().filter(|location| **location != target));
        RepairStep::Copy { sources: [self.facts.all_sources(self.row), former].concat(), target }
    }
}

/// Derives a seed for one block. With a common seed, all copies of a lost disk would go to one volume, and all surplus
/// replicas would leave one.
pub(super) fn block_seed(block: BlockId, seed: u64) -> u64 {
    seed ^ block.inode().get().rotate_left(32) ^ u64::from(block.number())
}

/// Drops a damaged replica, which may occupy the only possible target. Without a good one that can be verified, the gate
/// of deletions would list it again.
fn drop_corrupt_replica(row: &BlockRow, facts: &ClusterFacts) -> Option<RepairStep> {
    availability::dependable(row, facts).next()?;
    row.bad.first().map(|replica| RepairStep::DropBad { replica: *replica })
}

/// Returns whether a block has the margin that a former replica could give it.
fn is_replaced(former: &BlockLocation, row: &BlockRow, facts: &ClusterFacts) -> bool {
    let margin = Margin::of_replicas(row, |location| availability::dependable_domain(location, facts));
    let wanted = facts.wanted_margin(row);
    let rack = |location: &BlockLocation| facts.members.get(&location.storage).map(|volume| &volume.candidate.rack);
    let adds_rack = rack(former).is_some()
        && facts.availability(*former) != Availability::Draining
        && row.replicas.iter().all(|replica| rack(replica) != rack(former));
    margin.hosts >= wanted.hosts && (margin.racks >= wanted.racks || !adds_rack)
}

/// Chooses a damaged, former, lost or surplus replica to remove from a block that has enough copies on `live_volumes`.
fn plan_cleanup(
    row: &BlockRow,
    facts: &ClusterFacts,
    live_volumes: &[&VolumeFacts],
    wanted_copies: usize,
    seed: u64,
) -> Option<RepairStep> {
    availability::dependable(row, facts).next()?;
    if let Some(replica) =
        row.bad.first().or_else(|| row.former().iter().find(|former| is_replaced(former, row, facts)))
    {
        return Some(RepairStep::DropBad { replica: *replica });
    }
    if row.replicas.len() <= wanted_copies {
        return None;
    }
    let is_lost = |location: &&BlockLocation| facts.live(location).is_none() && facts.counted(location).is_none();
    if let Some(replica) = row.replicas.iter().find(is_lost) {
        return Some(RepairStep::RemoveExcess { replica: *replica });
    }
    if live_volumes.len() <= wanted_copies {
        return None;
    }
    let medium = facts.goal(row).stage.medium;
    let current_margin = availability::margin(row, facts);
    let is_dispensable = |volume: &&&VolumeFacts| {
        let mut row_after = row.clone();
        row_after.replicas.retain(|location| *location != volume.candidate.location);
        availability::keeps_margin(&row_after, current_margin, facts)
    };
    let surplus_volume = live_volumes.iter().filter(is_dispensable).max_by_key(|volume| {
        let others = || live_volumes.iter().filter(|other| other.candidate.location != volume.candidate.location);
        let same_host = others().filter(|other| other.candidate.host == volume.candidate.host).count();
        let same_rack = others().filter(|other| other.candidate.rack == volume.candidate.rack).count();
        // Ties are broken by lower liveness, a wrong medium, and then less free space. Disks with similar free space
        // are chosen evenly.
        let free_magnitude = volume.candidate.free.get().checked_ilog2();
        let tiebreak = placement::location_hash(volume.candidate.location, seed);
        (same_host, same_rack, volume.liveness, !volume.candidate.has_medium(medium), Reverse(free_magnitude), tiebreak)
    });
    surplus_volume.map(|volume| RepairStep::RemoveExcess { replica: volume.candidate.location })
}

#[cfg(test)]
mod tests;
