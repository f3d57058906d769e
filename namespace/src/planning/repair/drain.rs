//! Finds the blocks that prevent a datanode from leaving. All are counted by reason, and a sample is listed for
//! operators to investigate.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use types::{BlockId, NodeId, StorageId};

use crate::model::{BlockLocation, BlockRow, BlockState};
use crate::planning::repair::{self, Availability, ClusterFacts, Liveness};

/// The reason why a block still needs a draining datanode. Reasons that resolve by themselves sort first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DrainReason {
    /// A copy is running or queued.
    Waiting,
    /// The block is being written, or is preallocated.
    Written,
    /// No remaining datanode can take a copy.
    NoTarget,
    /// No replica is readable.
    NoSource,
}

/// Returns why a block still needs its replicas on draining datanodes, or `None` if it has enough others.
pub fn blocking_reason(block: BlockId, row: &BlockRow, facts: &ClusterFacts) -> Option<DrainReason> {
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

/// The drain counters of one datanode or volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DrainTally {
    /// The number of its good replicas, including those being written.
    pub replicas: u64,
    /// The number of blocks whose only readable good replica it holds.
    pub last: u64,
    /// The number of blocks that delay its drain with [`DrainReason::Written`]. The next fields count the other
    /// reasons.
    pub written: u64,
    pub waiting: u64,
    pub no_target: u64,
    pub no_source: u64,
}

impl DrainTally {
    fn count(&mut self, reason: DrainReason) {
        match reason {
            DrainReason::Written => self.written += 1,
            DrainReason::Waiting => self.waiting += 1,
            DrainReason::NoTarget => self.no_target += 1,
            DrainReason::NoSource => self.no_source += 1,
        }
    }

    /// Returns the number of blocks that delay the drain.
    pub const fn left(&self) -> u64 {
        self.written + self.waiting + self.no_target + self.no_source
    }
}

/// The maximum number of blocking blocks that are listed for each draining datanode.
pub const MAX_LISTED_BLOCKERS: usize = 20;

/// A block that delays a drain. Blocks that need an operator sort first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct DrainBlocker {
    pub reason: Reverse<DrainReason>,
    pub block: BlockId,
}

/// The counters of all datanodes, and a sample of the blocks that delay drains.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DrainCounts {
    pub tallies: BTreeMap<NodeId, DrainTally>,
    /// The counters of draining volumes.
    pub volumes: BTreeMap<StorageId, DrainTally>,
    /// The first [`MAX_LISTED_BLOCKERS`] blockers of each draining datanode.
    pub blockers: BTreeMap<NodeId, BTreeSet<DrainBlocker>>,
}

impl DrainCounts {
    /// Counts one block for all nodes that have a replica of it.
    pub fn add(&mut self, block: BlockId, row: &BlockRow, facts: &ClusterFacts) {
        if row.state == BlockState::Committed
            && let Some(holder) = sole_holder(row, facts)
        {
            self.tallies.entry(holder).or_default().last += 1;
        }
        self.add_replicas(block, row, facts, || blocking_reason(block, row, facts));
    }

    /// Counts the replicas of a block. `find_reason` returns why the block still needs the draining ones.
    pub(in crate::planning) fn add_replicas(
        &mut self,
        block: BlockId,
        row: &BlockRow,
        facts: &ClusterFacts,
        find_reason: impl Fn() -> Option<DrainReason>,
    ) {
        let mut cached_reason = None;
        for location in &row.replicas {
            if facts.draining_volumes.contains(&location.storage) {
                let tally = self.volumes.entry(location.storage).or_default();
                tally.replicas += 1;
                cached_reason.get_or_insert_with(&find_reason).iter().for_each(|reason| tally.count(*reason));
            }
            let tally = self.tallies.entry(location.node).or_default();
            tally.replicas += 1;
            if facts.node_availability(location.node) != Availability::Draining {
                continue;
            }
            let Some(reason) = *cached_reason.get_or_insert_with(&find_reason) else { continue };
            tally.count(reason);
            let blockers = self.blockers.entry(location.node).or_default();
            blockers.insert(DrainBlocker { reason: Reverse(reason), block });
            if blockers.len() > MAX_LISTED_BLOCKERS {
                blockers.pop_last();
            }
        }
    }
}

/// Returns whether `node` has a good replica of the block, and no other datanode has a readable one.
pub fn depends_on(row: &BlockRow, facts: &ClusterFacts, node: NodeId) -> bool {
    let is_elsewhere = |location: &BlockLocation| location.node != node && facts.live(location).is_some();
    row.state != BlockState::Pending
        && row.replicas.iter().any(|location| location.node == node)
        && !row.replicas.iter().any(is_elsewhere)
}

/// Returns the datanode that holds all readable good replicas, if there is exactly one.
fn sole_holder(row: &BlockRow, facts: &ClusterFacts) -> Option<NodeId> {
    let mut live_replicas = row.replicas.iter().filter(|location| facts.live(location).is_some());
    let node = live_replicas.next()?.node;
    live_replicas.all(|other| other.node == node).then_some(node)
}

/// The details of a block that delays a drain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DrainExplanation {
    pub reason: DrainReason,
    /// Whether the datanode holds the only readable good replica.
    pub last: bool,
    /// Without a target: whether a datanode could take a copy if it had space. Otherwise every host already has one.
    pub lacks_room: bool,
    /// Without a source: the dead datanodes that last had good replicas.
    pub dead_nodes: Vec<NodeId>,
}

/// Explains why a block delays the drain of `node`. Returns `None` if it does not.
pub fn explain(block: BlockId, row: &BlockRow, facts: &ClusterFacts, node: NodeId) -> Option<DrainExplanation> {
    if facts.node_availability(node) != Availability::Draining
        || row.replicas.iter().all(|location| location.node != node)
    {
        return None;
    }
    let reason = blocking_reason(block, row, facts)?;
    let is_committed = row.state == BlockState::Committed;
    let dead_nodes =
        row.replicas.iter().filter(|location| facts.live(location).is_none()).map(|location| location.node);
    Some(DrainExplanation {
        reason,
        last: is_committed && sole_holder(row, facts) == Some(node),
        lacks_room: reason == DrainReason::NoTarget && lacks_room(row, facts),
        dead_nodes: if reason == DrainReason::NoSource { dead_nodes.collect() } else { Vec::new() },
    })
}

/// Returns whether a volume could take a copy if it had enough free space.
fn lacks_room(row: &BlockRow, facts: &ClusterFacts) -> bool {
    facts.members.values().any(|member| {
        member.liveness <= Liveness::Held && member.candidate.free < row.length && facts.admits(&member.candidate, row)
    })
}
