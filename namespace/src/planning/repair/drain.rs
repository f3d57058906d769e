//! What keeps a datanode from leaving: the blocks that would have too few replicas without it. All are counted, by the reason,
//! and some are named, so that somebody can look for what is behind it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use types::{BlockId, NodeId, StorageId};

use crate::model::{BlockLocation, BlockRow, BlockState};
use crate::planning::repair::{self, Availability, Facts, Liveness};

/// Why a block still needs a node that is to leave. In order: what ends without anybody's doing comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DrainReason {
    /// It is copied, or waits for its turn.
    Waiting,
    /// It is being written there, or allocated for a writer.
    Written,
    /// No datanode that stays can take a copy.
    NoTarget,
    /// No replica of it can be read.
    NoSource,
}

/// Why a block needs the nodes that are to leave and have a replica of it; it does not, if enough others have one.
pub fn hold(block: BlockId, row: &BlockRow, facts: &Facts) -> Option<DrainReason> {
    if row.state != BlockState::Committed {
        return Some(DrainReason::Written);
    }
    let health = repair::health(row, facts);
    if !health.short() {
        return None;
    }
    if health.missing() {
        return Some(DrainReason::NoSource);
    }
    Some(if repair::plan(block, row, facts, 0).is_some() { DrainReason::Waiting } else { DrainReason::NoTarget })
}

/// What was counted of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Tally {
    /// Good replicas that it has, or is being given.
    pub replicas: u64,
    /// Blocks of which it alone has a good replica that can be read.
    pub last: u64,
    /// Of a node that is to leave: blocks that need it, by the reason.
    pub written: u64,
    pub waiting: u64,
    pub no_target: u64,
    pub no_source: u64,
}

impl Tally {
    fn count(&mut self, reason: DrainReason) {
        match reason {
            DrainReason::Written => self.written += 1,
            DrainReason::Waiting => self.waiting += 1,
            DrainReason::NoTarget => self.no_target += 1,
            DrainReason::NoSource => self.no_source += 1,
        }
    }

    /// Blocks that need it.
    pub const fn left(&self) -> u64 {
        self.written + self.waiting + self.no_target + self.no_source
    }
}

/// Blocks named of each node that is to leave; more are only counted.
pub const NAMED: usize = 20;

/// A block that holds a node back. In order: what does not end by itself comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct DrainBlocker {
    pub hold: Reverse<DrainReason>,
    pub block: BlockId,
}

/// What is counted of all nodes, and some of the blocks that hold back those that are to leave.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Counts {
    pub tallies: BTreeMap<NodeId, Tally>,
    /// Of volumes that are drained.
    pub volumes: BTreeMap<StorageId, Tally>,
    /// Of each node the first [`NAMED`].
    pub held: BTreeMap<NodeId, BTreeSet<DrainBlocker>>,
}

impl Counts {
    /// Counts one block for all nodes that have a replica of it.
    pub fn add(&mut self, block: BlockId, row: &BlockRow, facts: &Facts) {
        if row.state == BlockState::Committed
            && let Some(last) = last(row, facts)
        {
            self.tallies.entry(last).or_default().last += 1;
        }
        self.add_replicas(block, row, facts, || hold(block, row, facts));
    }

    /// Counts the replicas of a block. `hold` returns why the block needs those that are to leave.
    pub(in crate::planning) fn add_replicas(
        &mut self,
        block: BlockId,
        row: &BlockRow,
        facts: &Facts,
        hold: impl Fn() -> Option<DrainReason>,
    ) {
        let mut held = None;
        for location in &row.replicas {
            if facts.draining_volumes.contains(&location.storage) {
                let tally = self.volumes.entry(location.storage).or_default();
                tally.replicas += 1;
                held.get_or_insert_with(&hold).iter().for_each(|reason| tally.count(*reason));
            }
            let tally = self.tallies.entry(location.node).or_default();
            tally.replicas += 1;
            if facts.standing(location.node) != Availability::Draining {
                continue;
            }
            let Some(hold) = *held.get_or_insert_with(&hold) else { continue };
            tally.count(hold);
            let named = self.held.entry(location.node).or_default();
            named.insert(DrainBlocker { hold: Reverse(hold), block });
            if named.len() > NAMED {
                named.pop_last();
            }
        }
    }
}

/// Whether a block is lost without this node: no good replica on another one can be read.
pub fn depends_on(row: &BlockRow, facts: &Facts, node: NodeId) -> bool {
    let is_elsewhere = |location: &BlockLocation| location.node != node && facts.live(location).is_some();
    row.state != BlockState::Pending
        && row.replicas.iter().any(|location| location.node == node)
        && !row.replicas.iter().any(is_elsewhere)
}

/// The node that alone has a good replica that can be read.
fn last(row: &BlockRow, facts: &Facts) -> Option<NodeId> {
    let mut live = row.replicas.iter().filter(|location| facts.live(location).is_some());
    let node = live.next()?.node;
    live.all(|other| other.node == node).then_some(node)
}

/// What is known of a block that holds a node back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DrainExplanation {
    pub hold: DrainReason,
    /// The node alone has a good replica that can be read.
    pub last: bool,
    /// Of one without a target: some datanode has no replica of it, and too little room. Else every host has one.
    pub lacks_room: bool,
    /// Of one without a source: who had good replicas when they were heard last.
    pub silent: Vec<NodeId>,
}

/// Why a block holds a node back that is to leave; nothing if it does not.
pub fn explain(block: BlockId, row: &BlockRow, facts: &Facts, node: NodeId) -> Option<DrainExplanation> {
    if facts.standing(node) != Availability::Draining || row.replicas.iter().all(|location| location.node != node) {
        return None;
    }
    let hold = hold(block, row, facts)?;
    let is_committed = row.state == BlockState::Committed;
    let silent = row.replicas.iter().filter(|location| facts.live(location).is_none()).map(|location| location.node);
    Some(DrainExplanation {
        hold,
        last: is_committed && last(row, facts) == Some(node),
        lacks_room: hold == DrainReason::NoTarget && lacks_room(row, facts),
        silent: if hold == DrainReason::NoSource { silent.collect() } else { Vec::new() },
    })
}

/// Whether there is a place that would take a copy if it had the room.
fn lacks_room(row: &BlockRow, facts: &Facts) -> bool {
    facts.members.values().any(|member| {
        member.liveness <= Liveness::Held && member.candidate.free < row.length && facts.admits(&member.candidate, row)
    })
}
