//! The events that other threads send to the background tasks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::RecvTimeoutError;
use namespace::inventory::InventorySlice;
use namespace::row::BlockLocation;
use tokio::sync::watch;
use types::inventory::{Bucket, ReplicaChange};
use types::{BlockId, ByteSize, GenStamp, NodeId, StorageId, StripeId};

use super::inventories::InventoryBucket;
use crate::queue::{self, Receiver, Sender};
use crate::state::raft::Leadership;
use crate::wire::{DescriptionPage, JournalTail, RecoveryOffer, ReportedReplica, StripeFailure, TaskOutcome};

/// The capacity of the event queue. Events beyond it are dropped, and the tasks rediscover their work from the state.
const QUEUE_CAPACITY: usize = 1 << 16;
/// The maximum number of events received before the tasks run.
const MAX_EVENTS_PER_ROUND: usize = 2048;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LeaderEvent {
    /// A datanode has finished an order.
    Result {
        node: NodeId,
        outcome: TaskOutcome,
    },
    /// A datanode reports that its replica is damaged.
    Bad(ReportedReplica),
    /// A client or another datanode failed to read a replica.
    Suspected(ReportedReplica),
    /// A datanode reports a change to one of its replicas.
    Changed {
        location: BlockLocation,
        delta: ReplicaChange,
    },
    /// A page of the inventory of a bucket.
    Listed {
        storage: StorageId,
        bucket: Bucket,
        page: InventorySlice,
    },
    /// A removal has left data for garbage collection.
    Garbage,
    /// A block has fewer replicas than it should.
    UnderReplicated(BlockId),
    /// The term or the leader has changed.
    LeadershipChanged,
    Stop,
}

impl LeaderEvent {
    /// Returns whether the event is for a task of the urgent lane.
    pub(crate) const fn is_urgent(&self) -> bool {
        matches!(self, Self::Result { outcome: TaskOutcome::Offered { .. } | TaskOutcome::Ended { .. }, .. })
    }
}

pub(crate) fn channel(gauge: &Arc<telemetry::QueueGauge>) -> (Sender<LeaderEvent>, Receiver<LeaderEvent>) {
    queue::bounded(QUEUE_CAPACITY, gauge)
}

/// Sends an event now and after each change of leadership, until the raft thread has ended.
pub(crate) async fn forward_leadership(mut leadership: watch::Receiver<Leadership>, events: Sender<LeaderEvent>) {
    loop {
        // A full queue wakes the thread, too.
        let _ = events.try_send(LeaderEvent::LeadershipChanged);
        if leadership.changed().await.is_err() {
            return;
        }
    }
}

/// The events of one round, sorted by kind. Each task takes its own; the rest are dropped and later rediscovered from
/// the state.
#[derive(Debug, Default)]
pub(super) struct RoundEvents {
    pub(super) garbage: bool,
    pub(super) under_replicated: BTreeSet<BlockId>,
    pub(super) bad: Vec<ReportedReplica>,
    pub(super) suspected: Vec<ReportedReplica>,
    pub(super) outcomes: Vec<(NodeId, TaskOutcome)>,
    pub(super) changes: Vec<(BlockLocation, ReplicaChange)>,
    pub(super) pages: Vec<(InventoryBucket, InventorySlice)>,
    /// The results of recovery steps. Like the next four fields, it is split from `outcomes` for a single task.
    pub(super) recovery: Vec<StepResult>,
    pub(super) gathered: Vec<GatheredReplica>,
    pub(super) moved: Vec<MovedReplica>,
    pub(super) stripes: Vec<StripeResult>,
    pub(super) descriptions: Vec<(StorageId, Result<DescriptionPage, String>)>,
    /// Blocks that have gained or lost a replica on a disk, so that their next step may be due.
    pub(super) changed: BTreeSet<BlockId>,
    pub(super) failed_copies: Vec<BlockId>,
    /// Blocks that list a leaving replica or a damaged orphan again.
    pub(super) retained: Vec<BlockId>,
}

impl RoundEvents {
    /// Collects the queued events. Waits for the first one up to `timeout`, or indefinitely without one. Returns `None`
    /// if the thread must stop.
    pub(super) fn gather(receiver: &Receiver<LeaderEvent>, timeout: Option<Duration>) -> Option<Self> {
        let mut events = Self::default();
        let first = match timeout {
            Some(timeout) => receiver.recv_timeout(timeout),
            None => receiver.recv().map_err(RecvTimeoutError::from),
        };
        let mut next = match first {
            Ok(event) => Some(event),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => return None,
        };
        let mut count = 0;
        while let Some(event) = next {
            match event {
                LeaderEvent::Stop => return None,
                LeaderEvent::LeadershipChanged => {}
                LeaderEvent::Garbage => events.garbage = true,
                LeaderEvent::UnderReplicated(block) => drop(events.under_replicated.insert(block)),
                LeaderEvent::Bad(replica) => events.bad.push(replica),
                LeaderEvent::Suspected(replica) => events.suspected.push(replica),
                LeaderEvent::Changed { location, delta } => {
                    if let ReplicaChange::Bad { block, generation } = delta {
                        events.bad.push(ReportedReplica { storage: location.storage, block, generation });
                    }
                    events.changes.push((location, delta));
                }
                LeaderEvent::Listed { storage, bucket, page } => events.pages.push(((storage, bucket), page)),
                LeaderEvent::Result { node, outcome } => events.outcomes.push((node, outcome)),
            }
            count += 1;
            next = if count < MAX_EVENTS_PER_ROUND { receiver.try_recv().ok() } else { None };
        }
        Some(events)
    }
}

/// The outcome of a step on one datanode.
#[derive(Debug)]
pub(in crate::leader) struct StepResult {
    pub(super) replica: ReportedReplica,
    pub(super) outcome: Result<StepOutcome, String>,
}

#[derive(Debug)]
pub(crate) enum StepOutcome {
    Offered(RecoveryOffer),
    Ended(ByteSize, Option<JournalTail>),
}

/// A completed copy that replaces another replica.
#[derive(Debug, Clone, Copy)]
pub(in crate::leader) struct MovedReplica {
    pub(super) block: BlockId,
    pub(super) generation: GenStamp,
    pub(super) source: StorageId,
    pub(super) target: BlockLocation,
}

/// The result of an order to gather a replica for compaction.
#[derive(Debug)]
pub(in crate::leader) struct GatheredReplica {
    pub(super) block: BlockId,
    pub(super) storage: StorageId,
    /// The checksum over the replica's chunk checksums, or the reason for the failure.
    pub(super) checksum: Result<u32, String>,
}

/// The result of encoding or checking a stripe.
#[derive(Debug)]
pub(in crate::leader) struct StripeResult {
    /// The parity block and the volume that identify the order.
    pub(super) replica: ReportedReplica,
    pub(super) is_check: bool,
    pub(super) outcome: Result<Vec<u32>, StripeFailure>,
}

impl StripeResult {
    pub(super) const fn stripe(&self) -> StripeId {
        StripeId::new(self.replica.block.inode().get())
    }
}
