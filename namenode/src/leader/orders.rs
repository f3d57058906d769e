//! Orders for datanodes: planned by the leader's tasks, handed out in the replies to heartbeats.
//!
//! Copies are handed out within a budget of bytes for each node, as a target and as a source: the most urgent first, each
//! from the source that has least to serve. What would go over a budget waits; a copy larger than all of it goes alone.

mod assignment;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use crossbeam_channel::Sender;
use namespace::command::DeletedReplica;
use namespace::repair::Urgency;
use namespace::row::{BlockLocation, BlockRow};
use nonpoison::{Mutex, MutexGuard};
use proto::v1;
use types::{BlockId, ByteSize, Code, GenStamp, NodeId, StorageId};

/// Copies that wait or run, in the whole cluster. The scan plans more as these end.
const COPIES: usize = 10_000;
/// Looks at replicas that wait or run, in the whole cluster, and those that one answer gives to a node.
const CHECKS: usize = 10_000;
const CHECKS_AT_ONCE: usize = 256;
/// Descriptions are ordered only while fewer steps than this wait or run. The next scan finds the others again.
const DESCRIPTIONS: usize = 1024;
/// A step of a recovery without a result for so long is handed out again.
const ORDER_RETRY: Duration = Duration::from_secs(5);
/// A repair without a result for so long is handed out again. A writer may be waiting for it.
const COPY_RETRY: Duration = Duration::from_secs(10);
/// A deletion without a result for so long is handed out again.
const DELETE_RETRY: Duration = Duration::from_secs(30);

#[derive(Debug)]
struct Copy {
    node: NodeId,
    urgency: Urgency,
    /// So many of the sources, from the first, answer well: any of them will do.
    lively: usize,
    task: v1::CopyReplica,
    target: StorageId,
    /// The bytes that its source reads, which for a decoder are a multiple of the length.
    source_bytes: u64,
    /// When it was handed out, and who serves it first.
    started: Option<(Instant, NodeId)>,
    /// When it was last handed out again.
    repeated: Option<Instant>,
}

/// What a node may be given at a time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CopyBudget {
    pub(crate) copies: u32,
    /// As a target, and once more as a source.
    pub(crate) bytes: ByteSize,
    /// A copy without a result for so long is given up.
    pub(crate) timeout: Duration,
}

impl Copy {
    /// What its bytes take at the rate that it has to keep.
    fn paced(&self) -> Duration {
        Duration::from_secs(self.task.length.checked_div(self.task.rate).unwrap_or(0))
    }
}

/// A step of a recovery, a compaction or the coding of a stripe, for one replica.
#[derive(Debug)]
struct Order {
    node: NodeId,
    task: v1::task::Kind,
    handed: Option<Instant>,
}

/// A pass of the scrubber that a node is to begin.
#[derive(Debug)]
struct Scrub {
    pass: u64,
    handed: Option<Instant>,
}

type DeletionKey = (StorageId, BlockId, GenStamp);

#[derive(Debug)]
struct Deletion {
    node: NodeId,
    due: u64,
    handed: Option<Instant>,
}

/// A look at a replica that may be damaged or lost.
#[derive(Debug)]
struct Check {
    node: NodeId,
    length: ByteSize,
    handed: Option<Instant>,
}

/// A replica that somebody wants read, and waits.
#[derive(Debug)]
struct Verify {
    node: NodeId,
    length: ByteSize,
    handed: Option<Instant>,
    /// Dropped without a word when nobody could tell. Several, where several wait.
    told: Vec<Sender<Verified>>,
}

/// What became of a replica that was to be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Verified {
    pub(crate) block: BlockId,
    pub(crate) storage: StorageId,
    /// What is wrong with it, or why it cannot be told.
    pub(crate) error: Option<Code>,
}

#[derive(Debug, Default)]
struct Tasks {
    copies: BTreeMap<BlockId, Copy>,
    checks: BTreeMap<DeletionKey, Check>,
    verifies: BTreeMap<DeletionKey, Verify>,
    deletions: BTreeMap<DeletionKey, Deletion>,
    orders: BTreeMap<(BlockId, StorageId), Order>,
    scrubs: BTreeMap<NodeId, Scrub>,
    cancelled_scrubs: BTreeMap<NodeId, u64>,
}

#[derive(Debug, Default)]
pub(crate) struct DatanodeOrders {
    tasks: Mutex<Tasks>,
}

impl DatanodeOrders {
    fn tasks(&self) -> MutexGuard<'_, Tasks> {
        self.tasks.lock()
    }

    pub(crate) fn clear(&self) {
        *self.tasks() = Tasks::default();
    }

    pub(super) fn has_room(&self) -> bool {
        self.tasks().copies.len() < COPIES
    }

    pub(super) fn copies(&self) -> usize {
        self.tasks().copies.len()
    }

    /// Tasks that wait or run, by kind.
    pub(crate) fn counts(&self) -> [(&'static str, usize); 8] {
        let tasks = self.tasks();
        let count = |is: fn(&v1::task::Kind) -> bool| tasks.orders.values().filter(|order| is(&order.task)).count();
        let gathers = count(|task| matches!(task, v1::task::Kind::Gather(_)));
        let stripes = count(|task| matches!(task, v1::task::Kind::EncodeStripe(_) | v1::task::Kind::CheckStripe(_)));
        let descriptions =
            count(|task| matches!(task, v1::task::Kind::DescribeStripe(_) | v1::task::Kind::ListDescriptions(_)));
        [
            ("copy", tasks.copies.len()),
            ("check", tasks.checks.len()),
            ("delete", tasks.deletions.len()),
            ("recover", tasks.orders.len() - gathers - stripes - descriptions),
            ("describe", descriptions),
            ("encode", stripes),
            ("gather", gathers),
            ("scrub", tasks.scrubs.len()),
        ]
    }

    pub(super) fn is_copying(&self, block: BlockId) -> bool {
        self.tasks().copies.contains_key(&block)
    }

    /// Has a copy made. The first `lively` of its sources are as good as each other.
    pub(super) fn copy(
        &self,
        block: BlockId,
        target: BlockLocation,
        urgency: Urgency,
        lively: usize,
        task: v1::CopyReplica,
    ) {
        let (BlockLocation { node, storage: target }, source_bytes) = (target, task.length);
        let copy = Copy { node, urgency, lively, task, target, source_bytes, started: None, repeated: None };
        self.tasks().copies.insert(block, copy);
    }

    /// Charges the source of a copy with a multiple of its length.
    pub(super) fn weigh_copy(&self, block: BlockId, reads: u64) {
        if let Some(copy) = self.tasks().copies.get_mut(&block) {
            copy.source_bytes = copy.task.length * reads;
        }
    }

    /// A copy has ended, well or not.
    pub(super) fn copied(&self, block: BlockId) {
        self.tasks().copies.remove(&block);
    }

    /// Orders the verification of a replica. Returns `false` if there is no room for the order.
    pub(crate) fn check(
        &self,
        location: BlockLocation,
        block: BlockId,
        generation: GenStamp,
        length: ByteSize,
    ) -> bool {
        let mut tasks = self.tasks();
        let has_room = tasks.checks.len() < CHECKS;
        if has_room {
            let check = Check { node: location.node, length, handed: None };
            tasks.checks.entry((location.storage, block, generation)).or_insert(check);
        }
        has_room
    }

    /// Returns whether a verification that [`Self::check`] has ordered on one of these volumes has no result yet.
    pub(super) fn is_checking(&self, volumes: &BTreeSet<StorageId>) -> bool {
        self.tasks().checks.keys().any(|(storage, ..)| volumes.contains(storage))
    }

    /// A replica was looked at, or could not be.
    pub(super) fn checked(&self, storage: StorageId, block: BlockId, generation: GenStamp, error: Option<Code>) {
        let mut tasks = self.tasks();
        tasks.checks.remove(&(storage, block, generation));
        if let Some(verify) = tasks.verifies.remove(&(storage, block, generation)) {
            for told in verify.told {
                // Who asked may be gone.
                let _ = told.send(Verified { block, storage, error });
            }
        }
    }

    /// Has a node read a replica, for somebody who waits. The other end hears of it, or finds the channel closed.
    pub(crate) fn verify(&self, location: BlockLocation, block: BlockId, row: &BlockRow, told: Sender<Verified>) {
        let new = || Verify { node: location.node, length: row.length, handed: None, told: Vec::new() };
        let mut tasks = self.tasks();
        tasks.verifies.entry((location.storage, block, row.generation)).or_insert_with(new).told.push(told);
    }

    /// Withdraws the copies that no datanode has begun. Those of a balance are its own business.
    pub(super) fn take_back_copies(&self) {
        self.tasks().copies.retain(|_, copy| copy.started.is_some() || !copy.task.instead_of.is_empty());
    }

    /// Withdraws the deletions that no datanode has been given.
    pub(super) fn take_back_deletions(&self) {
        self.tasks().deletions.retain(|_, deletion| deletion.handed.is_some());
    }

    /// Gives up the copies and descriptions for storages that are not `alive` any more.
    pub(super) fn give_up(&self, alive: impl Fn(StorageId) -> bool) {
        let mut tasks = self.tasks();
        tasks.copies.retain(|_, copy| alive(copy.target));
        tasks
            .orders
            .retain(|(_, storage), order| alive(*storage) || !matches!(order.task, v1::task::Kind::DescribeStripe(_)));
    }

    /// Orders a description beside a parity block, unless it has an order or too many others wait.
    pub(super) fn describe(&self, parity: BlockId, home: BlockLocation, task: impl FnOnce() -> v1::task::Kind) {
        let mut tasks = self.tasks();
        if tasks.orders.len() < DESCRIPTIONS {
            tasks.orders.entry((parity, home.storage)).or_insert_with(|| Order {
                node: home.node,
                task: task(),
                handed: None,
            });
        }
    }

    /// Has a node do a step for a replica, in place of an earlier step.
    pub(super) fn order(&self, block: BlockId, location: BlockLocation, task: v1::task::Kind) {
        let order = Order { node: location.node, task, handed: None };
        self.tasks().orders.insert((block, location.storage), order);
    }

    /// A step has its result.
    pub(super) fn ordered(&self, block: BlockId, storage: StorageId) {
        self.tasks().orders.remove(&(block, storage));
    }

    /// No step for a block is wanted any more.
    pub(super) fn withdraw(&self, block: BlockId) {
        self.tasks().orders.retain(|(ordered, _), _| *ordered != block);
    }

    /// Has nodes check everything that they have, in place of an earlier pass that they have not begun.
    pub(super) fn scrub(&self, nodes: &[NodeId], pass: u64) {
        let mut tasks = self.tasks();
        for node in nodes {
            let scrub = tasks.scrubs.entry(*node).or_insert(Scrub { pass, handed: None });
            if scrub.pass != pass {
                *scrub = Scrub { pass, handed: None };
            }
        }
    }

    /// Has nodes end passes. Ordered again as long as they report them.
    pub(super) fn cancel_scrubs(&self, passes: impl IntoIterator<Item = (NodeId, u64)>) {
        self.tasks().cancelled_scrubs = passes.into_iter().collect();
    }

    /// A node has begun a pass.
    pub(super) fn scrub_began(&self, node: NodeId, pass: u64) {
        let mut tasks = self.tasks();
        if tasks.scrubs.get(&node).is_some_and(|scrub| scrub.pass == pass) {
            tasks.scrubs.remove(&node);
        }
    }

    /// How many more deletions a storage may be given.
    pub(super) fn deletion_room(&self, storage: StorageId, most: usize) -> usize {
        let tasks = self.tasks();
        let now = Instant::now();
        let waits = |deletion: &Deletion| deletion.handed.is_none_or(|handed| now - handed < DELETE_RETRY);
        most.saturating_sub(of_storage(&tasks, storage).filter(|deletion| waits(deletion)).count())
    }

    pub(super) fn offer_deletions(&self, location: BlockLocation, due: &[DeletedReplica], room: usize) {
        let mut tasks = self.tasks();
        let now = Instant::now();
        let mut left = room;
        for replica in due {
            if left == 0 {
                break;
            }
            let key = (location.storage, replica.block, replica.generation);
            let known = tasks.deletions.get(&key);
            if known.is_some_and(|known| known.handed.is_none_or(|handed| now - handed < DELETE_RETRY)) {
                continue;
            }
            left -= 1;
            tasks.deletions.insert(key, Deletion { node: location.node, due: replica.due.nanos(), handed: None });
        }
    }

    /// These deletions are recorded in the state.
    pub(super) fn deleted(&self, storage: StorageId, replicas: &[DeletedReplica]) {
        let mut tasks = self.tasks();
        for replica in replicas {
            tasks.deletions.remove(&(storage, replica.block, replica.generation));
        }
    }

    /// The tasks that a node is to begin now: all its steps of recoveries and deletions, and copies within its budget.
    pub(crate) fn hand_out(&self, node: NodeId, budget: CopyBudget) -> Vec<v1::Task> {
        let mut tasks = self.tasks();
        let now = Instant::now();
        let mut handed = Vec::new();
        for order in tasks.orders.values_mut().filter(|order| order.node == node) {
            if order.handed.is_none_or(|handed| now - handed >= ORDER_RETRY) {
                order.handed = Some(now);
                handed.push(v1::Task { kind: Some(order.task.clone()) });
            }
        }
        if let Some(pass) = tasks.cancelled_scrubs.remove(&node) {
            handed.push(v1::Task { kind: Some(v1::task::Kind::Scrub(v1::Scrub { pass, cancel: true })) });
        }
        if let Some(scrub) = tasks.scrubs.get_mut(&node)
            && scrub.handed.is_none_or(|handed| now - handed >= ORDER_RETRY)
        {
            scrub.handed = Some(now);
            handed.push(v1::Task { kind: Some(v1::task::Kind::Scrub(v1::Scrub { pass: scrub.pass, cancel: false })) });
        }
        for ((storage, block, generation), deletion) in &mut tasks.deletions {
            if deletion.node == node && deletion.handed.is_none() {
                deletion.handed = Some(now);
                let delete = v1::DeleteReplica {
                    storage: storage.as_bytes().to_vec(),
                    block: Some((*block).into()),
                    generation: generation.get(),
                    due: deletion.due,
                };
                handed.push(v1::Task { kind: Some(v1::task::Kind::Delete(delete)) });
            }
        }
        // As is a look that takes too long.
        tasks.checks.retain(|_, check| check.handed.is_none_or(|handed| now - handed < budget.timeout));
        let open = tasks.checks.iter_mut().filter(|(_, check)| check.node == node && check.handed.is_none());
        for ((storage, block, generation), check) in open.take(CHECKS_AT_ONCE) {
            check.handed = Some(now);
            let check = v1::CheckReplica {
                storage: storage.as_bytes().to_vec(),
                block: Some((*block).into()),
                generation: generation.get(),
                length: check.length.get(),
            };
            handed.push(v1::Task { kind: Some(v1::task::Kind::Check(check)) });
        }
        tasks.verifies.retain(|_, verify| verify.handed.is_none_or(|handed| now - handed < budget.timeout));
        let open = tasks.verifies.iter_mut().filter(|(_, verify)| verify.node == node && verify.handed.is_none());
        for ((storage, block, generation), verify) in open.take(CHECKS_AT_ONCE) {
            verify.handed = Some(now);
            let check = v1::CheckReplica {
                storage: storage.as_bytes().to_vec(),
                block: Some((*block).into()),
                generation: generation.get(),
                length: verify.length.get(),
            };
            handed.push(v1::Task { kind: Some(v1::task::Kind::Check(check)) });
        }
        // A copy that takes too long is forgotten; the scan plans anew from what is there then.
        let is_late =
            |copy: &Copy| copy.started.is_some_and(|(started, _)| now - started >= budget.timeout + copy.paced());
        tasks.copies.retain(|_, copy| !is_late(copy));
        handed.extend(tasks.repeat_copies(node, now));
        handed.extend(tasks.begin_copies(node, budget, now));
        handed
    }
}

impl Tasks {
    /// Repeats the copies that a node may have lost, with a reply or by a restart. It ignores those that it is working on.
    fn repeat_copies(&mut self, node: NodeId, now: Instant) -> Vec<v1::Task> {
        let mut repeated = Vec::new();
        for copy in self.copies.values_mut().filter(|copy| copy.node == node) {
            if copy.started.is_some_and(|(started, _)| now - copy.repeated.unwrap_or(started) >= COPY_RETRY) {
                copy.repeated = Some(now);
                repeated.push(v1::Task { kind: Some(v1::task::Kind::Copy(copy.task.clone())) });
            }
        }
        repeated
    }

    /// Begins the copies of a node that fit its budget and those of their sources.
    fn begin_copies(&mut self, node: NodeId, budget: CopyBudget, now: Instant) -> Vec<v1::Task> {
        let mut serving: BTreeMap<NodeId, u64> = BTreeMap::new();
        let (mut running, mut taking) = (0, 0);
        for copy in self.copies.values() {
            let Some((_, source)) = copy.started else { continue };
            *serving.entry(source).or_default() += copy.source_bytes;
            if copy.node == node {
                running += 1;
                taking += copy.task.length;
            }
        }
        // One that is larger than the budget goes when there is nothing else.
        let fits = |used: u64, more: u64| used == 0 || used.saturating_add(more) <= budget.bytes.get();
        let mut waiting: Vec<&mut Copy> =
            self.copies.values_mut().filter(|copy| copy.node == node && copy.started.is_none()).collect();
        waiting.sort_by_key(|copy| copy.urgency);
        let mut begun = Vec::new();
        for copy in waiting {
            if running >= budget.copies || !fits(taking, copy.task.length) {
                break;
            }
            let lively = copy.lively.min(copy.task.sources.len());
            let load = |source: &v1::Location| serving.get(&NodeId::new(source.node)).copied().unwrap_or(0);
            copy.task.sources[..lively].sort_by_key(load);
            // Without a source there is only something to look at that is there already.
            let (source, load) = match copy.task.sources.first() {
                Some(first) => (NodeId::new(first.node), load(first)),
                None => (node, 0),
            };
            // What has one copy left waits for nobody's budget.
            if copy.urgency.live > 1 && !fits(load, copy.source_bytes) {
                continue;
            }
            *serving.entry(source).or_default() += copy.source_bytes;
            running += 1;
            taking += copy.task.length;
            copy.started = Some((now, source));
            begun.push(v1::Task { kind: Some(v1::task::Kind::Copy(copy.task.clone())) });
        }
        begun
    }
}

fn of_storage(tasks: &Tasks, storage: StorageId) -> impl Iterator<Item = &Deletion> {
    tasks.deletions.iter().filter(move |((key, _, _), _)| *key == storage).map(|(_, deletion)| deletion)
}

#[cfg(test)]
mod tests;
