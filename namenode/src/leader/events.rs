//! What happens elsewhere and concerns a background task.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::RecvTimeoutError;
use namespace::inventory::Page;
use namespace::row::BlockLocation;
use tokio::sync::watch;
use types::inventory::{Bucket, ReplicaChange};
use types::{BlockId, ByteSize, GenStamp, NodeId, StorageId, StripeId};

use super::inventories::InventoryBucket;
use crate::queue::{self, Receiver, Sender};
use crate::state::raft::Leadership;
use crate::wire::{DescriptionPage, JournalTail, Offered, Replica, StripeFailure, TaskOutcome};

/// Events that wait; more are lost, and found again by the tasks.
const EVENTS: usize = 1 << 16;
/// Events taken in before the tasks have their turn.
const MAX_TAKEN: usize = 2048;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Event {
    /// A datanode has ended an order.
    Result {
        node: NodeId,
        outcome: TaskOutcome,
    },
    /// A datanode reports that its replica is damaged.
    Bad(Replica),
    /// Somebody else could not use a replica.
    Doubted(Replica),
    /// Something happened to a replica.
    Changed {
        location: BlockLocation,
        delta: ReplicaChange,
    },
    /// A page of the inventory of a bucket.
    Listed {
        storage: StorageId,
        bucket: Bucket,
        page: Page,
    },
    /// Something was removed.
    Garbage,
    /// A block has fewer replicas than it should.
    Short(BlockId),
    /// The term or the leader has changed.
    LeadershipChanged,
    Stop,
}

impl Event {
    /// Returns whether it belongs to a task of the urgent lane.
    pub(crate) const fn is_urgent(&self) -> bool {
        matches!(self, Self::Result { outcome: TaskOutcome::Offered { .. } | TaskOutcome::Ended { .. }, .. })
    }
}

pub(crate) fn channel(waiting: &Arc<telemetry::Queue>) -> (Sender<Event>, Receiver<Event>) {
    queue::bounded(EVENTS, waiting)
}

/// Sends an event now and after each change of leadership, until the raft thread has ended.
pub(crate) async fn forward_leadership(mut leadership: watch::Receiver<Leadership>, events: Sender<Event>) {
    loop {
        // A full queue wakes the thread, too.
        let _ = events.try_send(Event::LeadershipChanged);
        if leadership.changed().await.is_err() {
            return;
        }
    }
}

/// The events of one round. Each task takes its own; what none takes is dropped, and found again from the state.
#[derive(Debug, Default)]
pub(super) struct Events {
    pub(super) garbage: bool,
    pub(super) short: BTreeSet<BlockId>,
    pub(super) bad: Vec<Replica>,
    pub(super) doubted: Vec<Replica>,
    pub(super) outcomes: Vec<(NodeId, TaskOutcome)>,
    pub(super) changes: Vec<(BlockLocation, ReplicaChange)>,
    pub(super) pages: Vec<(InventoryBucket, Page)>,
    /// Of the outcomes, what belongs to one task alone.
    pub(super) recovery: Vec<StepResult>,
    pub(super) gathered: Vec<GatheredReplica>,
    pub(super) moved: Vec<MovedReplica>,
    pub(super) stripes: Vec<StripeResult>,
    pub(super) descriptions: Vec<(StorageId, Result<DescriptionPage, String>)>,
    /// Blocks that have gained or lost a replica on a disk, so that their next step may be due.
    pub(super) changed: BTreeSet<BlockId>,
    pub(super) failed_copies: Vec<BlockId>,
}

impl Events {
    /// Takes in what has happened, waiting for at most `pause` if there is one. None: the thread is to stop.
    pub(super) fn gather(waiting: &Receiver<Event>, pause: Option<Duration>) -> Option<Self> {
        let mut events = Self::default();
        let first = match pause {
            Some(pause) => waiting.recv_timeout(pause),
            None => waiting.recv().map_err(RecvTimeoutError::from),
        };
        let mut next = match first {
            Ok(event) => Some(event),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => return None,
        };
        let mut taken = 0;
        while let Some(event) = next {
            match event {
                Event::Stop => return None,
                Event::LeadershipChanged => {}
                Event::Garbage => events.garbage = true,
                Event::Short(block) => drop(events.short.insert(block)),
                Event::Bad(replica) => events.bad.push(replica),
                Event::Doubted(replica) => events.doubted.push(replica),
                Event::Changed { location, delta } => {
                    if let ReplicaChange::Bad { block, generation } = delta {
                        events.bad.push(Replica { storage: location.storage, block, generation });
                    }
                    events.changes.push((location, delta));
                }
                Event::Listed { storage, bucket, page } => events.pages.push(((storage, bucket), page)),
                Event::Result { node, outcome } => events.outcomes.push((node, outcome)),
            }
            taken += 1;
            next = if taken < MAX_TAKEN { waiting.try_recv().ok() } else { None };
        }
        Some(events)
    }
}

/// The outcome of a step on one datanode.
#[derive(Debug)]
pub(in crate::leader) struct StepResult {
    pub(super) replica: Replica,
    pub(super) outcome: Result<StepOutcome, String>,
}

#[derive(Debug)]
pub(crate) enum StepOutcome {
    Offered(Offered),
    Ended(ByteSize, Option<JournalTail>),
}

/// A copy that was made in place of another replica.
#[derive(Debug, Clone, Copy)]
pub(in crate::leader) struct MovedReplica {
    pub(super) block: BlockId,
    pub(super) generation: GenStamp,
    pub(super) source: StorageId,
    pub(super) target: BlockLocation,
}

/// What a datanode reports of a replica that it was to gather.
#[derive(Debug)]
pub(in crate::leader) struct GatheredReplica {
    pub(super) block: BlockId,
    pub(super) storage: StorageId,
    /// Over the checksums of its chunks, or why there is no replica.
    pub(super) checksum: Result<u32, String>,
}

/// The result of encoding or checking a stripe.
#[derive(Debug)]
pub(in crate::leader) struct StripeResult {
    /// The parity block and the volume that identify the order.
    pub(super) replica: Replica,
    pub(super) is_check: bool,
    pub(super) outcome: Result<Vec<u32>, StripeFailure>,
}

impl StripeResult {
    pub(super) const fn stripe(&self) -> StripeId {
        StripeId::new(self.replica.block.inode().get())
    }
}
