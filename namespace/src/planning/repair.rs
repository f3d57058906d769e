//! Plans what brings a block back to its wanted replicas: facts in, work out.
//!
//! 1. No plan takes away the last good replica on a live storage, or goes below the wanted number of them.
//! 2. No plan puts two replicas on one host, except to move one off a volume that is drained.
//! 3. A replica is never copied onto a storage that holds, or is still giving up, one of the same block.
//! 4. What is on a node that leaves, or on a drained volume, is a source and does not count. What is on one in maintenance counts although it does
//!    not answer, and nothing is taken away because of it.
//! 5. A block whose replicas are enough, and in fewer racks than its policy wants, gets one more in another rack; then one
//!    of those that share a rack is too many.

pub mod drain;
pub mod stability;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use types::storage_class::Medium;
use types::{BlockId, NodeId, StorageId, Timestamp};

use crate::model::class::{ClassTable, StorageGoal};
use crate::model::{BlockLocation, BlockRow, BlockState, Service, SpreadRule};
use crate::planning::placement::{self, Candidate, Neighbour};

/// What is known of a storage right now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub candidate: Candidate,
    pub liveness: Liveness,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Liveness {
    Alive,
    /// Held down, because it comes and goes: a target only if there is no other.
    Held,
    /// Silent for a while: still counted, used last as a source and never as a target.
    Suspect,
    Dead,
}

/// What a node is counted on for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Availability {
    InService,
    /// It is to leave, or may.
    Draining,
    /// It may be silent for now.
    Maintenance,
}

impl Service {
    pub fn standing(self, now: Timestamp) -> Availability {
        match self {
            Self::Decommissioning | Self::Decommissioned => Availability::Draining,
            Self::Maintenance { until } if now < until => Availability::Maintenance,
            Self::InService | Self::Maintenance { .. } => Availability::InService,
        }
    }
}

/// Every storage that is known; one that is missing counts as dead.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Facts {
    pub members: BTreeMap<StorageId, Member>,
    /// Of nodes that are not in service.
    pub standings: BTreeMap<NodeId, Availability>,
    pub draining_volumes: BTreeSet<StorageId>,
    /// The file system of each volume, where that is known.
    pub disks: BTreeMap<StorageId, u64>,
    /// Of blocks that say nothing else.
    pub policy: SpreadRule,
    pub classes: ClassTable,
    /// The time from which the ages of blocks are counted.
    pub now: Timestamp,
}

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
    /// Good replicas on live storages.
    pub live: usize,
    /// Racks that those are in.
    pub racks: usize,
}

impl Urgency {
    /// The urgency of a move, which comes after every repair.
    pub const LOWEST: Self = Self { tidying: true, live: usize::MAX, racks: usize::MAX };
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
    let (wanted, unreachable) = (row.copies(), row.replicas.len() - live);
    Health { wanted, live, counted, unreachable, bad: row.bad.len() }
}

/// Whether a complete block is in fewer racks than somebody asked for. Two racks are the default, which one rack does not
/// violate.
pub fn is_crowded(row: &BlockRow, facts: &Facts) -> bool {
    let rule = facts.rule(row);
    if row.spread.is_none() && rule == SpreadRule::default() {
        return false;
    }
    let counted = || row.replicas.iter().filter_map(|location| facts.counted(location));
    let wanted = row.copies();
    let racks: BTreeSet<&str> = counted().map(|member| member.candidate.rack.as_str()).collect();
    hosts(counted()) >= wanted && racks.len() < rule.racks(wanted)
}

/// Returns whether a block has a replica on another medium than its class requests.
pub fn is_misplaced(row: &BlockRow, facts: &Facts) -> bool {
    facts.misplaced(row, facts.goal(row).stage.medium).next().is_some()
}

/// What to do next for a block, and how urgent it is; nothing for one that is well, cannot be read anywhere, or is not
/// written to its end yet. Blocks of stripes are planned together, in module `stripes`.
pub fn plan(block: BlockId, row: &BlockRow, facts: &Facts, seed: u64) -> Option<(Urgency, RepairStep)> {
    if row.state != BlockState::Committed || row.stripe.is_some() {
        return None;
    }
    let live: Vec<&Member> = row.replicas.iter().filter_map(|location| facts.live(location)).collect();
    let racks: BTreeSet<&str> = live.iter().map(|member| member.candidate.rack.as_str()).collect();
    let wanted = row.copies();
    let urgency = |tidying| Urgency { tidying, live: live.len(), racks: racks.len() };
    if live.is_empty() {
        return None;
    }
    let counted: Vec<&Member> = row.replicas.iter().filter_map(|location| facts.counted(location)).collect();
    if hosts(counted.iter().copied()) < wanted {
        let copy = |liveness| copy(block, row, facts, &counted, &|member| member.liveness == liveness, seed);
        let copy = copy(Liveness::Alive).or_else(|| copy(Liveness::Held));
        return Some((urgency(false), copy.or_else(|| make_room(row))?));
    }
    // Invariant 4: only what answers, and stays, makes up for something.
    let sure: Vec<&Member> = counted.iter().copied().filter(|member| member.liveness != Liveness::Dead).collect();
    if hosts(sure.iter().copied()) < wanted {
        return None;
    }
    // What is away for a while is in its rack still.
    if sure.len() <= wanted
        && let Some(work) = spread(block, row, facts, &counted, seed)
    {
        return Some((urgency(false), work));
    }
    Some((urgency(true), tidy(row, facts, &sure, wanted, turns(block, seed))?))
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

impl Facts {
    /// Returns the volumes on the file system of a volume, including that one.
    pub fn volumes_on_disk_of(&self, storage: StorageId) -> impl Iterator<Item = StorageId> {
        let disk = self.disks.get(&storage);
        let others = self.disks.iter().filter(move |(other, of)| **other != storage && Some(*of) == disk);
        others.map(|(other, _)| *other).chain([storage])
    }

    /// Returns the replicas that can be copied, best first.
    pub fn sources<'a>(&self, replicas: impl IntoIterator<Item = &'a BlockLocation>) -> Vec<BlockLocation> {
        let mut live: Vec<&Member> = replicas.into_iter().filter_map(|location| self.live(location)).collect();
        live.sort_by_key(|member| (member.liveness, member.candidate.writers, member.candidate.location.storage));
        live.iter().map(|member| member.candidate.location).collect()
    }

    /// Returns the storage that its class requests for a block.
    pub fn goal(&self, row: &BlockRow) -> StorageGoal {
        self.classes.goal(row, self.now)
    }

    /// Returns the replicas that are not on a medium, if one is requested.
    pub fn misplaced<'a>(
        &'a self,
        row: &'a BlockRow,
        medium: Option<Medium>,
    ) -> impl Iterator<Item = &'a BlockLocation> {
        let is_elsewhere = move |location: &&BlockLocation| {
            self.members.get(&location.storage).is_some_and(|member| !member.candidate.has_medium(medium))
        };
        row.replicas.iter().filter(is_elsewhere)
    }

    /// The storage of a replica, if it answers.
    pub fn live(&self, location: &BlockLocation) -> Option<&Member> {
        self.members.get(&location.storage).filter(|member| member.liveness != Liveness::Dead)
    }

    /// The storage of a replica that counts (invariant 4).
    pub(super) fn counted(&self, location: &BlockLocation) -> Option<&Member> {
        let counts = |member: &&Member| match self.availability(*location) {
            Availability::InService => member.liveness != Liveness::Dead,
            Availability::Draining => false,
            Availability::Maintenance => true,
        };
        self.members.get(&location.storage).filter(counts)
    }

    /// How the replicas of a block are to be spread.
    pub fn rule(&self, row: &BlockRow) -> SpreadRule {
        row.spread.unwrap_or(self.policy)
    }

    /// Returns what a volume is counted on for.
    pub fn availability(&self, location: BlockLocation) -> Availability {
        if self.draining_volumes.contains(&location.storage) {
            Availability::Draining
        } else {
            self.standing(location.node)
        }
    }

    /// Returns whether a volume could take a copy of a block if it were healthy and had room (invariants 2 and 3).
    fn admits(&self, volume: &Candidate, row: &BlockRow) -> bool {
        let occupies_host = |replica: &BlockLocation| {
            !self.draining_volumes.contains(&replica.storage)
                && self.live(replica).is_some_and(|member| member.candidate.host == volume.host)
        };
        self.availability(volume.location) == Availability::InService
            && !row.is_listed_on(volume.location.storage)
            && !row.replicas.iter().any(occupies_host)
    }

    pub fn standing(&self, node: NodeId) -> Availability {
        self.standings.get(&node).copied().unwrap_or(Availability::InService)
    }
}

/// Enough copies are there: one more in another rack, if those that count share too few (invariant 5). One at a time: what
/// makes up for this one is taken away first.
fn spread(block: BlockId, row: &BlockRow, facts: &Facts, counted: &[&Member], seed: u64) -> Option<RepairStep> {
    let used: BTreeSet<&str> = counted.iter().map(|member| member.candidate.rack.as_str()).collect();
    let elsewhere =
        |member: &Member| member.liveness == Liveness::Alive && !used.contains(member.candidate.rack.as_str());
    let enough = used.len() >= facts.rule(row).racks(row.copies());
    if enough { None } else { copy(block, row, facts, counted, &elsewhere, seed) }
}

/// One more copy, if there is a place for it that will do.
fn copy(
    block: BlockId,
    row: &BlockRow,
    facts: &Facts,
    counted: &[&Member],
    will_do: &dyn Fn(&Member) -> bool,
    seed: u64,
) -> Option<RepairStep> {
    let may_hold = |member: &&Member| {
        will_do(member) && member.candidate.free >= row.length && facts.admits(&member.candidate, row)
    };
    let mut candidates: Vec<Candidate> =
        facts.members.values().filter(may_hold).map(|member| member.candidate.clone()).collect();
    let medium = facts.goal(row).stage.medium;
    if candidates.iter().any(|candidate| candidate.has_medium(medium)) {
        candidates.retain(|candidate| candidate.has_medium(medium));
    }
    let neighbours: Vec<Neighbour<'_>> =
        counted.iter().map(|member| Neighbour { host: &member.candidate.host, rack: &member.candidate.rack }).collect();
    let target = *placement::extend(&candidates, &neighbours, 1, None, facts.rule(row), turns(block, seed)).first()?;
    Some(RepairStep::Copy { sources: facts.sources(&row.replicas), target })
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
    if row.surplus() == 0 {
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
    let excess = live.iter().max_by_key(|member| {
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
