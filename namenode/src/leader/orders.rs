//! Orders for datanodes, which the leader's tasks plan and heartbeat replies deliver.
//!
//! A heartbeat touches only the orders of its own datanode, and the limits grow with the number of volumes.

mod assignment;
mod copies;
mod deletions;
mod table;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use crossbeam_channel::Sender;
use namespace::repair::Urgency;
use namespace::row::{BlockLocation, BlockRow, BlockState};
use nonpoison::{Mutex, MutexGuard};
use prost::Message as _;
use proto::v1;
use types::{BlockId, ByteSize, Code, GenStamp, NodeId, StorageId};

pub(crate) use copies::CopyBudget;
use copies::CopyQueues;
pub(super) use copies::PlannedCopy;
use deletions::DeletionOrder;
use table::OrderTable;

/// The limit on queued and running copies per volume, and separately on verifications. The total is clamped to the next
/// two constants.
const ORDERS_PER_VOLUME: usize = 2;
const MIN_ORDERS: usize = 10_000;
const MAX_ORDERS: usize = 50_000;
/// The maximum number of verifications of each kind in one heartbeat reply.
const MAX_CHECKS_PER_REPLY: usize = 256;
/// The bytes of one heartbeat reply for steps, and separately for deletions. The tokens, which are added later, can triple the
/// size of a step.
const REPLY_SHARE: usize = proto::MAX_MESSAGE / 8;
/// The number of pending steps, or of volumes if that is higher, above which no description is ordered. The next scan
/// finds those that were skipped.
const DESCRIPTION_LIMIT: usize = 1024;
/// How long to wait for the result of a step before sending it again.
const ORDER_RETRY: Duration = Duration::from_secs(5);

/// An order to start a scrub pass.
#[derive(Debug)]
struct ScrubOrder {
    pass: u64,
    sent_at: Option<Instant>,
}

type ReplicaKey = (StorageId, BlockId, GenStamp);

/// An order to verify a replica.
#[derive(Debug, Clone, Copy)]
struct CheckOrder {
    length: ByteSize,
    /// Whether the datanode first drops its queued deletions of the replica.
    cancels_deletion: bool,
    /// Whether the block is open, so that `length` is its visible length.
    is_open: bool,
}

impl CheckOrder {
    const fn new(length: ByteSize) -> Self {
        Self { length, cancels_deletion: false, is_open: false }
    }
}

/// A verification whose result is awaited.
#[derive(Debug)]
struct AwaitedCheck {
    order: CheckOrder,
    /// The channels that receive the result. They are dropped if the order times out.
    waiters: Vec<Sender<VerificationResult>>,
}

/// The result of verifying a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct VerificationResult {
    pub(crate) block: BlockId,
    pub(crate) storage: StorageId,
    /// The defect, or the reason why the replica could not be verified; `None` if it is intact.
    pub(crate) error: Option<Code>,
}

#[derive(Debug, Default)]
struct PendingOrders {
    volumes: usize,
    copies: CopyQueues,
    /// The verifications of replicas that may be damaged or lost, or on which a deletion depends.
    checks: OrderTable<ReplicaKey, CheckOrder>,
    awaited_checks: OrderTable<ReplicaKey, AwaitedCheck>,
    deletions: OrderTable<ReplicaKey, DeletionOrder>,
    /// The steps of recoveries, compactions and stripes.
    steps: OrderTable<(BlockId, StorageId), v1::task::Kind>,
    scrubs: BTreeMap<NodeId, ScrubOrder>,
    cancelled_scrubs: BTreeMap<NodeId, u64>,
}

impl PendingOrders {
    fn limit(&self) -> usize {
        (self.volumes * ORDERS_PER_VOLUME).clamp(MIN_ORDERS, MAX_ORDERS)
    }
}

#[derive(Debug, Default)]
pub(crate) struct DatanodeOrders {
    tasks: Mutex<PendingOrders>,
}

impl DatanodeOrders {
    fn tasks(&self) -> MutexGuard<'_, PendingOrders> {
        self.tasks.lock()
    }

    pub(crate) fn clear(&self) {
        *self.tasks() = PendingOrders::default();
    }

    pub(super) fn set_volumes(&self, volumes: usize) {
        self.tasks().volumes = volumes;
    }

    /// Returns how many more copies of this urgency may be queued. Moves have the lowest limit, and copies of last
    /// replicas the highest.
    pub(super) fn copy_capacity(&self, urgency: Urgency) -> usize {
        let tasks = self.tasks();
        let limit = match urgency {
            Urgency { is_cleanup: true, .. } => tasks.limit() / 2,
            Urgency { live: ..=1, .. } => tasks.limit() * 2,
            Urgency { .. } => tasks.limit(),
        };
        limit.saturating_sub(tasks.copies.len())
    }

    pub(super) fn copies(&self) -> usize {
        self.tasks().copies.len()
    }

    /// Returns the number of queued and running orders of each kind.
    pub(crate) fn counts(&self) -> [(&'static str, usize); 8] {
        let tasks = self.tasks();
        let count = |predicate: fn(&v1::task::Kind) -> bool| tasks.steps.tasks().filter(|task| predicate(task)).count();
        let gathers = count(|task| matches!(task, v1::task::Kind::Gather(_)));
        let stripes = count(|task| matches!(task, v1::task::Kind::EncodeStripe(_) | v1::task::Kind::CheckStripe(_)));
        let descriptions =
            count(|task| matches!(task, v1::task::Kind::DescribeStripe(_) | v1::task::Kind::ListDescriptions(_)));
        [
            ("copy", tasks.copies.len()),
            ("check", tasks.checks.len()),
            ("delete", tasks.deletions.len()),
            ("recover", tasks.steps.len() - gathers - stripes - descriptions),
            ("describe", descriptions),
            ("encode", stripes),
            ("gather", gathers),
            ("scrub", tasks.scrubs.len()),
        ]
    }

    pub(super) fn is_copying(&self, block: BlockId) -> bool {
        self.tasks().copies.get(block).is_some()
    }

    pub(super) fn copy(&self, block: BlockId, copy: PlannedCopy) {
        self.tasks().copies.insert(block, copy);
    }

    /// Moves the waiting copy of a block ahead, if another failure has made it more urgent.
    pub(super) fn expedite(&self, block: BlockId, urgency: Urgency) {
        self.tasks().copies.expedite(block, urgency);
    }

    /// Removes the order of a copy that has succeeded or failed.
    pub(super) fn finish_copy(&self, block: BlockId) {
        self.tasks().copies.remove(block);
    }

    /// Orders the verification of a replica. Returns `false` if the queue is full.
    pub(crate) fn check(
        &self,
        location: BlockLocation,
        block: BlockId,
        generation: GenStamp,
        length: ByteSize,
    ) -> bool {
        let mut tasks = self.tasks();
        let has_capacity = tasks.checks.len() < tasks.limit();
        if has_capacity {
            tasks.checks.entry(location.node, (location.storage, block, generation), || CheckOrder::new(length));
        }
        has_capacity
    }

    /// Returns whether a verification that [`Self::check`] has ordered on one of these volumes has no result yet.
    pub(super) fn is_checking(&self, volumes: &BTreeSet<StorageId>) -> bool {
        self.tasks().checks.keys(..).any(|(storage, ..)| volumes.contains(storage))
    }

    /// Sends the verifications of a restarted datanode again. Unlike other orders, they are not repeated at an interval.
    pub(crate) fn resend_checks(&self, node: NodeId) {
        let mut tasks = self.tasks();
        tasks.checks.resend(node);
        tasks.awaited_checks.resend(node);
    }

    /// Records the result of a verification.
    pub(super) fn finish_check(&self, storage: StorageId, block: BlockId, generation: GenStamp, error: Option<Code>) {
        let mut tasks = self.tasks();
        let key = (storage, block, generation);
        tasks.checks.remove(&key);
        for waiter in tasks.awaited_checks.remove(&key).into_iter().flat_map(|check| check.waiters) {
            // The receiver may be gone.
            let _ = waiter.send(VerificationResult { block, storage, error });
        }
    }

    /// Orders the verification of a replica. The waiter receives the result, or is dropped.
    pub(crate) fn verify(
        &self,
        location: BlockLocation,
        block: BlockId,
        row: &BlockRow,
        waiter: Sender<VerificationResult>,
    ) {
        let order = CheckOrder { is_open: row.state != BlockState::Committed, ..CheckOrder::new(row.length) };
        let new_check = || AwaitedCheck { order, waiters: Vec::new() };
        self.tasks()
            .awaited_checks
            .entry(location.node, (location.storage, block, row.generation), new_check)
            .waiters
            .push(waiter);
    }

    /// Withdraws the copies that no datanode has begun, except for moves.
    pub(super) fn withdraw_copies(&self) {
        self.tasks().copies.remove_waiting_repairs();
    }

    /// Abandons overdue copies and verifications, and the copies and descriptions of lost volumes. Returns the blocks of the copies.
    pub(super) fn abandon(&self, timeout: Duration, is_alive: impl Fn(StorageId) -> bool) -> Vec<BlockId> {
        let mut tasks = self.tasks();
        let now = Instant::now();
        tasks.checks.retain(|_, check| !check.is_overdue(now, timeout));
        tasks.awaited_checks.retain(|_, check| !check.is_overdue(now, timeout));
        tasks
            .steps
            .retain(|(_, storage), step| !matches!(step.task, v1::task::Kind::DescribeStripe(_)) || is_alive(*storage));
        tasks.copies.abandon(now, is_alive)
    }

    /// Withdraws the copy of a block if it completes a former replica whose volume has stopped.
    pub(super) fn withdraw_resumed_copy(&self, block: BlockId, has_stopped: impl Fn(&BlockLocation) -> bool) {
        let mut tasks = self.tasks();
        if tasks.copies.get(block).is_some_and(|copy| copy.task.resumes && has_stopped(&copy.target)) {
            tasks.copies.remove(block);
        }
    }

    /// Orders a stripe description to be stored next to a parity block, unless one is already ordered or the queue is
    /// full.
    pub(super) fn describe(&self, parity: BlockId, location: BlockLocation, task: impl FnOnce() -> v1::task::Kind) {
        let mut tasks = self.tasks();
        if tasks.steps.len() < DESCRIPTION_LIMIT.max(tasks.volumes) {
            tasks.steps.entry(location.node, (parity, location.storage), task);
        }
    }

    /// Orders a step for a replica, in place of an earlier step.
    pub(super) fn order(&self, block: BlockId, location: BlockLocation, task: v1::task::Kind) {
        let mut tasks = self.tasks();
        tasks.steps.remove(&(block, location.storage));
        tasks.steps.entry(location.node, (block, location.storage), || task);
    }

    /// Removes a step whose result has arrived.
    pub(super) fn finish_step(&self, block: BlockId, storage: StorageId) {
        self.tasks().steps.remove(&(block, storage));
    }

    /// Withdraws all steps for a block.
    pub(super) fn withdraw(&self, block: BlockId) {
        let mut tasks = self.tasks();
        let [first, last] = [0, u8::MAX].map(|byte| (block, StorageId::from_bytes([byte; 16])));
        let keys: Vec<_> = tasks.steps.keys(first..=last).copied().collect();
        for key in keys {
            tasks.steps.remove(&key);
        }
    }

    /// Orders datanodes to scrub all their replicas. Replaces an earlier pass that they have not started.
    pub(super) fn scrub(&self, nodes: &[NodeId], pass: u64) {
        let mut tasks = self.tasks();
        for node in nodes {
            let scrub = tasks.scrubs.entry(*node).or_insert(ScrubOrder { pass, sent_at: None });
            if scrub.pass != pass {
                *scrub = ScrubOrder { pass, sent_at: None };
            }
        }
    }

    /// Orders datanodes to cancel these passes. The caller repeats this as long as they are reported.
    pub(super) fn cancel_scrubs(&self, passes: impl IntoIterator<Item = (NodeId, u64)>) {
        self.tasks().cancelled_scrubs = passes.into_iter().collect();
    }

    /// Removes the scrub order of a datanode that has started the pass.
    pub(super) fn scrub_started(&self, node: NodeId, pass: u64) {
        let mut tasks = self.tasks();
        if tasks.scrubs.get(&node).is_some_and(|scrub| scrub.pass == pass) {
            tasks.scrubs.remove(&node);
        }
    }

    /// Returns the orders for a heartbeat reply: the steps and deletions of the datanode that fit, some verifications, and
    /// copies within its budget.
    pub(crate) fn dispatch(&self, node: NodeId, budget: CopyBudget) -> Vec<v1::Task> {
        let tasks = &mut *self.tasks();
        let now = Instant::now();
        let steps = tasks.steps.send(node, now, ORDER_RETRY).map(|(_, step)| v1::Task { kind: Some(step.clone()) });
        let mut orders = take_share(steps);
        if let Some(pass) = tasks.cancelled_scrubs.remove(&node) {
            orders.push(v1::Task { kind: Some(v1::task::Kind::Scrub(v1::Scrub { pass, cancel: true })) });
        }
        if let Some(scrub) = tasks.scrubs.get_mut(&node)
            && scrub.sent_at.is_none_or(|sent_at| now - sent_at >= ORDER_RETRY)
        {
            scrub.sent_at = Some(now);
            orders.push(v1::Task { kind: Some(v1::task::Kind::Scrub(v1::Scrub { pass: scrub.pass, cancel: false })) });
        }
        orders.extend(take_share(deletions::dispatch(&mut tasks.deletions, node, now)));
        let checks = tasks.checks.send(node, now, Duration::MAX).take(MAX_CHECKS_PER_REPLY);
        orders.extend(checks.map(|(key, check)| check_task(key, *check)));
        let checks = tasks.awaited_checks.send(node, now, Duration::MAX).take(MAX_CHECKS_PER_REPLY);
        orders.extend(checks.map(|(key, check)| check_task(key, check.order)));
        orders.extend(tasks.copies.dispatch(node, budget, now));
        orders
    }
}

/// Takes orders until they fill [`REPLY_SHARE`]. The last one may exceed it, because an order counts as sent once it is taken.
fn take_share(mut orders: impl Iterator<Item = v1::Task>) -> Vec<v1::Task> {
    let mut taken = Vec::new();
    let mut bytes = 0;
    while bytes < REPLY_SHARE
        && let Some(order) = orders.next()
    {
        bytes += order.encoded_len();
        taken.push(order);
    }
    taken
}

fn check_task(
    (storage, block, generation): ReplicaKey,
    CheckOrder { length, cancels_deletion, is_open }: CheckOrder,
) -> v1::Task {
    let storage = storage.as_bytes().to_vec();
    let check = v1::CheckReplica {
        storage,
        block: Some(block.into()),
        generation: generation.get(),
        length: length.get(),
        cancels_deletion,
        is_open,
    };
    v1::Task { kind: Some(v1::task::Kind::Check(check)) }
}

#[cfg(test)]
mod tests;
