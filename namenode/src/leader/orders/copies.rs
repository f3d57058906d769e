//! The queued and running copies of each target datanode.
//!
//! Each datanode has a byte budget as a target and as a source. The most urgent copy starts first, from the least
//! loaded source. A copy that is larger than the budget runs alone.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use namespace::repair::Urgency;
use namespace::row::BlockLocation;
use proto::v1;
use types::{BlockId, ByteSize, NodeId, StorageId};

/// A copy without a result for this long is sent again. A writer may be waiting for it.
pub(super) const COPY_RETRY: Duration = Duration::from_secs(10);

/// The limits on the concurrent copies of one datanode.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CopyBudget {
    pub(crate) copies: u32,
    /// The limit on bytes in flight. It applies separately as a target and as a source.
    pub(crate) bytes: ByteSize,
    /// An order without a result for this long is abandoned.
    pub(crate) timeout: Duration,
}

#[derive(Debug)]
pub(in crate::leader) struct PlannedCopy {
    pub(in crate::leader) target: BlockLocation,
    pub(in crate::leader) urgency: Urgency,
    /// The number of sources, from the first, that are equally good.
    pub(in crate::leader) good_sources: usize,
    /// The bytes that the source reads for each byte of the block, which is more than one for a decoder.
    pub(in crate::leader) reads: u64,
    pub(in crate::leader) task: v1::CopyReplica,
}

impl PlannedCopy {
    const fn source_bytes(&self) -> u64 {
        self.task.length * self.reads
    }

    fn to_wire(&self) -> v1::Task {
        v1::Task { kind: Some(v1::task::Kind::Copy(self.task.clone())) }
    }
}

#[derive(Debug)]
struct RunningCopy {
    deadline: Instant,
    sent: Instant,
    /// The source whose budget the copy uses, or `None` once its result has arrived.
    source: Option<NodeId>,
}

#[derive(Debug, Default)]
struct TargetQueue {
    waiting: BTreeSet<(Urgency, BlockId)>,
    running: BTreeMap<BlockId, RunningCopy>,
}

#[derive(Debug, Default)]
pub(super) struct CopyQueues {
    copies: BTreeMap<BlockId, Box<PlannedCopy>>,
    targets: BTreeMap<NodeId, TargetQueue>,
    /// The bytes that each source reads for running copies.
    serving: BTreeMap<NodeId, u64>,
}

impl CopyQueues {
    pub(super) fn len(&self) -> usize {
        self.copies.len()
    }

    pub(super) fn get(&self, block: BlockId) -> Option<&PlannedCopy> {
        self.copies.get(&block).map(Box::as_ref)
    }

    pub(super) fn insert(&mut self, block: BlockId, copy: PlannedCopy) {
        self.remove(block);
        self.targets.entry(copy.target.node).or_default().waiting.insert((copy.urgency, block));
        self.copies.insert(block, Box::new(copy));
    }

    /// Moves a waiting copy ahead, if its block has become more urgent.
    pub(super) fn expedite(&mut self, block: BlockId, urgency: Urgency) {
        let Some(copy) = self.copies.get_mut(&block).filter(|copy| urgency < copy.urgency) else { return };
        let waiting = &mut self.targets.entry(copy.target.node).or_default().waiting;
        if waiting.remove(&(copy.urgency, block)) {
            copy.urgency = urgency;
            waiting.insert((urgency, block));
        }
    }

    /// Releases the budget that a running copy uses on its target and its source.
    pub(super) fn free_slot(&mut self, block: BlockId) {
        let Some(copy) = self.copies.get(&block) else { return };
        let running = self.targets.entry(copy.target.node).or_default().running.get_mut(&block);
        if let Some(source) = running.and_then(|running| running.source.take()) {
            *self.serving.entry(source).or_default() -= copy.source_bytes();
        }
    }

    pub(super) fn remove(&mut self, block: BlockId) {
        self.free_slot(block);
        let Some(copy) = self.copies.remove(&block) else { return };
        let queue = self.targets.entry(copy.target.node).or_default();
        queue.waiting.remove(&(copy.urgency, block));
        queue.running.remove(&block);
    }

    /// Removes the repairs that have not started.
    pub(super) fn remove_waiting_repairs(&mut self) {
        let waiting = self.targets.values().flat_map(|queue| &queue.waiting).map(|(_, block)| *block);
        let repairs: Vec<_> = waiting.filter(|block| self.copies[block].task.instead_of.is_empty()).collect();
        repairs.into_iter().for_each(|block| self.remove(block));
    }

    /// Removes the copies that are overdue or whose target is lost, and returns their blocks.
    pub(super) fn abandon(&mut self, now: Instant, is_alive: impl Fn(StorageId) -> bool) -> Vec<BlockId> {
        let running = self.targets.values().flat_map(|queue| &queue.running);
        let overdue = running.filter(|(_, running)| now >= running.deadline).map(|(block, _)| *block);
        let lost = self.copies.iter().filter(|(_, copy)| !is_alive(copy.target.storage)).map(|(block, _)| *block);
        let blocks: Vec<_> = overdue.chain(lost).collect();
        blocks.iter().for_each(|block| self.remove(*block));
        blocks
    }

    /// Returns the running copies that must be resent to a datanode, and the new ones that fit the target and source
    /// budgets.
    pub(super) fn dispatch(&mut self, node: NodeId, budget: CopyBudget, now: Instant) -> Vec<v1::Task> {
        let Some(queue) = self.targets.get_mut(&node) else { return Vec::new() };
        let mut tasks = Vec::new();
        let mut count = 0;
        let mut bytes = 0;
        for (block, running) in &mut queue.running {
            let copy = &self.copies[block];
            // The datanode ignores a copy that it is working on.
            if now - running.sent >= COPY_RETRY {
                running.sent = now;
                tasks.push(copy.to_wire());
            }
            if running.source.is_some() {
                count += 1;
                bytes += copy.task.length;
            }
        }
        let fits = |used: u64, more: u64| used == 0 || used.saturating_add(more) <= budget.bytes.get();
        let mut started = Vec::new();
        for &(urgency, block) in &queue.waiting {
            let copy = self.copies.get_mut(&block).expect("a queue lists only planned copies");
            if count >= budget.copies || !fits(bytes, copy.task.length) {
                break;
            }
            let load = |source: &v1::Location| self.serving.get(&NodeId::new(source.node)).copied().unwrap_or(0);
            let good_sources = copy.good_sources.min(copy.task.sources.len());
            copy.task.sources[..good_sources].sort_by_key(load);
            // A copy without a source only verifies a replica that the target has.
            let (source, load) =
                copy.task.sources.first().map_or((node, 0), |first| (NodeId::new(first.node), load(first)));
            // A last replica does not wait for the budget of its source.
            if urgency.live > 1 && !fits(load, copy.source_bytes()) {
                continue;
            }
            *self.serving.entry(source).or_default() += copy.source_bytes();
            count += 1;
            bytes += copy.task.length;
            let paced = Duration::from_secs(copy.task.length.checked_div(copy.task.rate).unwrap_or(0));
            queue
                .running
                .insert(block, RunningCopy { deadline: now + budget.timeout + paced, sent: now, source: Some(source) });
            started.push((urgency, block));
            tasks.push(copy.to_wire());
        }
        for entry in started {
            queue.waiting.remove(&entry);
        }
        tasks
    }
}
