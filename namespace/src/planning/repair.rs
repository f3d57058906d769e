//! Plans what brings a block back to its wanted replicas: facts in, work out.
//!
//! 1. No plan takes away the last good replica on a live storage, or goes below the wanted number of them.
//! 2. No plan puts two replicas on one host, except to move one off a volume that is drained.
//! 3. A replica is never copied onto a storage that holds, or is still giving up, one of the same block.
//! 4. What is on a node that leaves, or on a drained volume, is a source and does not count. What is on one in maintenance counts although it does
//!    not answer, and nothing is taken away because of it.
//! 5. A block whose replicas are enough, and in fewer racks than its policy wants, gets one more in another rack; then one
//!    of those that share a rack is too many.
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
pub use crate::planning::facts::{Availability, Facts, Liveness, Member, Purpose, VolumeSummaries};
use crate::planning::placement::{self, Candidate, Neighbour};
use crate::planning::sampler::SampleScope;

/// One thing to do for a block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RepairStep {
    /// Pull a copy from one of the sources, best first.
    Copy { sources: Vec<BlockLocation>, target: BlockLocation },
    /// One good replica more than wanted, or one on a dead storage that has been made up for.
    RemoveExcess { replica: BlockLocation },
    /// A damaged replica that is not needed any more, or stands in the way of a good one.
    DropBad { replica: BlockLocation },
}

/// How much at risk a block is: the least comes first in a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Urgency {
    /// Copies come before tidying.
    pub tidying: bool,
    /// The margin in hosts plus one, which is 1 for a last replica.
    pub live: usize,
    /// The margin in racks plus one.
    pub racks: usize,
}

impl Urgency {
    /// The urgency of a move, which comes after every repair.
    pub const LOWEST: Self = Self { tidying: true, live: usize::MAX, racks: usize::MAX };

    /// Returns the urgency of a repair of data with this margin.
    pub fn of(margin: Margin) -> Self {
        let copies = |spare: i8| usize::try_from(i16::from(spare) + 1).unwrap_or(0);
        Self { tidying: false, live: copies(margin.hosts), racks: copies(margin.racks) }
    }
}

/// How a block stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Health {
    pub wanted: usize,
    /// Good replicas on live storages.
    pub live: usize,
    /// Hosts with good replicas that count: those on live storages of nodes that do not leave, and on nodes in maintenance.
    pub counted: usize,
    /// Good replicas on storages that are dead or unknown.
    pub unreachable: usize,
    pub bad: usize,
}

impl Health {
    /// No copy can be read now.
    pub const fn missing(&self) -> bool {
        self.live == 0
    }

    pub const fn short(&self) -> bool {
        self.counted < self.wanted
    }
}

pub fn health(row: &BlockRow, facts: &Facts) -> Health {
    let live = row.replicas.iter().filter(|location| facts.live(location).is_some()).count();
    let counted = hosts(row.replicas.iter().filter_map(|location| facts.counted(location)));
    let wanted = facts.copies(row);
    let unreachable = row.replicas.len() - live;
    Health { wanted, live, counted, unreachable, bad: row.bad.len() }
}

/// Returns whether a complete block is in fewer racks than its policy requires. A cluster with one rack does not violate the default policy.
pub fn is_crowded(row: &BlockRow, facts: &Facts) -> bool {
    let counted = || row.replicas.iter().filter_map(|location| facts.counted(location));
    let racks: BTreeSet<&str> = counted().map(|member| member.candidate.rack.as_str()).collect();
    let is_default = row.spread.is_none() && facts.rule(row) == SpreadRule::default();
    let has_other_rack = || facts.rack_census(None).staying.keys().any(|rack| !racks.contains(rack.as_str()));
    hosts(counted()) >= facts.copies(row) && racks.len() < wanted_racks(row, facts) && (!is_default || has_other_rack())
}

fn wanted_racks(row: &BlockRow, facts: &Facts) -> usize {
    facts.wanted_margin(row).racks as usize + 1
}

/// Returns whether a block has a replica on another medium than its class requests.
pub fn is_misplaced(row: &BlockRow, facts: &Facts) -> bool {
    facts.misplaced(row, facts.goal(row).stage.medium).next().is_some()
}

/// What to do next for a block, and how urgent it is; nothing for one that is well, cannot be read anywhere, or is not
/// written to its end yet. Blocks of stripes are planned together, in module `stripes`.
pub fn plan(block: BlockId, row: &BlockRow, facts: &Facts, seed: u64) -> Option<(Urgency, RepairStep)> {
    plan_for(Purpose::Protection, (block, row), facts, seed)
}

/// Returns the same as [`plan`], with the space that a purpose may use.
pub(super) fn plan_for(
    purpose: Purpose,
    (block, row): (BlockId, &BlockRow),
    facts: &Facts,
    seed: u64,
) -> Option<(Urgency, RepairStep)> {
    let is_live = row.replicas.iter().any(|location| facts.live(location).is_some());
    if row.state != BlockState::Committed || row.stripe.is_some() || !is_live {
        return None;
    }
    let wanted = facts.copies(row);
    let urgency = |tidying| Urgency { tidying, ..Urgency::of(availability::margin(row, facts)) };
    let counted: Vec<&Member> = row.replicas.iter().filter_map(|location| facts.counted(location)).collect();
    let copier = Copier { row, facts, counted: &counted, purpose, seed: turns(block, seed) };
    if hosts(counted.iter().copied()) < wanted {
        return Some((urgency(false), copier.anywhere().or_else(|| make_room(row))?));
    }
    // Invariant 4: only what answers, and stays, makes up for something.
    let sure: Vec<&Member> = counted.iter().copied().filter(|member| member.liveness != Liveness::Dead).collect();
    if hosts(sure.iter().copied()) < wanted {
        return None;
    }
    // What is away for a while is in its rack still.
    if sure.len() <= wanted
        && let Some(work) = copier.in_another_rack()
    {
        return Some((urgency(false), work));
    }
    Some((urgency(true), tidy(row, facts, &sure, wanted, turns(block, seed))?))
}

/// Returns a copy that is put together from the intact chunks of damaged replicas, for a block without a good one. It may fail.
pub fn salvage(block: BlockId, row: &BlockRow, facts: &Facts, seed: u64) -> Option<RepairStep> {
    let is_possible = row.stripe.is_none() && health(row, facts).missing() && facts.sources(&row.bad).len() >= 2;
    let copier = Copier { row, facts, counted: &[], purpose: Purpose::Protection, seed: turns(block, seed) };
    if is_possible { copier.anywhere() } else { None }
}

/// Returns the replicas that must be read and found good before a surplus one is removed.
///
/// None need to be if the surplus one is lost anyway, and two or more stay.
pub fn to_verify(row: &BlockRow, facts: &Facts, surplus: BlockLocation) -> Option<Vec<BlockLocation>> {
    let stays = |location: &&BlockLocation| **location != surplus && facts.live(location).is_some();
    let staying: Vec<BlockLocation> = row.replicas.iter().filter(stays).copied().collect();
    (facts.live(&surplus).is_some() || staying.len() < 2).then_some(staying)
}

/// What is lost with one host counts once.
fn hosts<'a>(members: impl Iterator<Item = &'a Member>) -> usize {
    members.map(|member| member.candidate.host.as_str()).collect::<BTreeSet<_>>().len()
}

/// Chooses the target of one more copy of a block.
struct Copier<'a> {
    row: &'a BlockRow,
    facts: &'a Facts,
    counted: &'a [&'a Member],
    purpose: Purpose,
    seed: u64,
}

impl Copier<'_> {
    fn anywhere(&self) -> Option<RepairStep> {
        let beside = (&self.neighbours()[..], self.facts.rule(self.row));
        let sampled = self.facts.sample_beside(self.medium(), beside, self.seed, |volume| self.fits(volume));
        let search = |liveness| self.search(&|member| member.liveness == liveness);
        let target = sampled.map(|volume| volume.location).or_else(|| search(Liveness::Alive));
        target.or_else(|| search(Liveness::Held)).map(|target| self.copy_to(target))
    }

    /// Returns a copy to another rack, if the replicas that count share too few (invariant 5). The surplus that it causes is removed
    /// before the next one is planned.
    fn in_another_rack(&self) -> Option<RepairStep> {
        let used: BTreeSet<&str> = self.counted.iter().map(|member| member.candidate.rack.as_str()).collect();
        if used.len() >= wanted_racks(self.row, self.facts)
            || self.facts.sampler(None).is_some_and(|sampler| !sampler.has_rack_outside(&used))
        {
            return None;
        }
        let elsewhere =
            |member: &Member| member.liveness == Liveness::Alive && !used.contains(member.candidate.rack.as_str());
        let scope = SampleScope::OutsideRacks(used.clone());
        let sampled = self.facts.sample(self.medium(), &scope, self.seed, |volume| self.fits(volume));
        sampled.map(|volume| volume.location).or_else(|| self.search(&elsewhere)).map(|target| self.copy_to(target))
    }

    /// Ranks all volumes.
    fn search(&self, will_do: &dyn Fn(&Member) -> bool) -> Option<BlockLocation> {
        let Self { row, facts, purpose, seed, .. } = *self;
        if facts.room_summary(purpose).largest < row.length {
            return None;
        }
        let may_hold = |member: &&Member| will_do(member) && self.fits(&member.candidate);
        let with_room =
            |member: &Member| Candidate { free: facts.room(&member.candidate, purpose), ..member.candidate.clone() };
        let mut candidates: Vec<Candidate> = facts.members.values().filter(may_hold).map(with_room).collect();
        let medium = self.medium();
        if candidates.iter().any(|candidate| candidate.has_medium(medium)) {
            candidates.retain(|candidate| candidate.has_medium(medium));
        }
        placement::extend(&candidates, &self.neighbours(), 1, None, facts.rule(row), seed).pop()
    }

    fn fits(&self, volume: &Candidate) -> bool {
        self.facts.room(volume, self.purpose) >= self.row.length && self.facts.admits(volume, self.row)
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
        RepairStep::Copy { sources: self.facts.all_sources(self.row), target }
    }
}

/// Blocks differ in their seed, or all copies of a lost disk would go to one place, and all surplus come from one.
pub(super) fn turns(block: BlockId, seed: u64) -> u64 {
    seed ^ block.inode().get().rotate_left(32) ^ u64::from(block.number())
}

/// No storage is free for a copy: a damaged replica may be what takes the place. A live good one exists.
fn make_room(row: &BlockRow) -> Option<RepairStep> {
    row.bad.first().map(|replica| RepairStep::DropBad { replica: *replica })
}

/// Enough copies are on `live` storages that stay: what is there besides?
fn tidy(row: &BlockRow, facts: &Facts, live: &[&Member], wanted: usize, seed: u64) -> Option<RepairStep> {
    if let Some(replica) = row.bad.first() {
        return Some(RepairStep::DropBad { replica: *replica });
    }
    if row.replicas.len() <= wanted || availability::dependable(row, facts).next().is_none() {
        return None;
    }
    let is_lost = |location: &&BlockLocation| facts.live(location).is_none() && facts.counted(location).is_none();
    if let Some(replica) = row.replicas.iter().find(is_lost) {
        return Some(RepairStep::RemoveExcess { replica: *replica });
    }
    if live.len() <= wanted {
        return None;
    }
    let medium = facts.goal(row).stage.medium;
    let before = availability::margin(row, facts);
    let is_dispensable = |member: &&&Member| {
        let mut after = row.clone();
        after.replicas.retain(|location| *location != member.candidate.location);
        availability::keeps_margin(&after, before, facts)
    };
    let excess = live.iter().filter(is_dispensable).max_by_key(|member| {
        let others = || live.iter().filter(|other| other.candidate.location != member.candidate.location);
        let same_host = others().filter(|other| other.candidate.host == member.candidate.host).count();
        let same_rack = others().filter(|other| other.candidate.rack == member.candidate.rack).count();
        // Of those that share as much, the less reliable one goes, then the one whose disk is full first. Disks with about as much
        // room take turns.
        let room = member.candidate.free.get().checked_ilog2();
        let turn = placement::turn(member.candidate.location, seed);
        (same_host, same_rack, member.liveness, !member.candidate.has_medium(medium), Reverse(room), turn)
    });
    excess.map(|member| RepairStep::RemoveExcess { replica: member.candidate.location })
}

#[cfg(test)]
mod tests;
