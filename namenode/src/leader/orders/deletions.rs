//! Orders to delete replicas, and the verifications that precede them.

use std::time::{Duration, Instant};

use namespace::command::DeletedReplica;
use namespace::row::{BlockLocation, BlockRow};
use proto::v1;
use types::{BlockId, ByteSize, GenStamp, InodeId, NodeId, StorageId, Timestamp};

use super::table::OrderTable;
use super::{CheckOrder, DatanodeOrders, MAX_CHECKS_PER_REPLY, ReplicaKey};

/// A deletion without a result for this long is forgotten, and then found again in the state.
const DELETE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct DeletionOrder {
    pub(super) due: Timestamp,
    /// The time after which the order is not sent, because its block may need the replica by then.
    expires_at: Instant,
}

impl DatanodeOrders {
    pub(in crate::leader) fn pending_deletions(&self) -> usize {
        self.tasks().deletions.len()
    }

    /// Returns how many more deletions a volume may be given.
    pub(in crate::leader) fn deletion_capacity(&self, storage: StorageId, limit: usize) -> usize {
        let first = (storage, BlockId::new(InodeId::new(0), 0), GenStamp::new(0));
        limit.saturating_sub(self.tasks().deletions.keys(first..).take_while(|key| key.0 == storage).count())
    }

    /// Orders up to `capacity` of these deletions, and renews those that are already ordered.
    pub(in crate::leader) fn offer_deletions(
        &self,
        location: BlockLocation,
        due_replicas: &[DeletedReplica],
        capacity: usize,
        expires_at: Instant,
    ) {
        let deletions = &mut self.tasks().deletions;
        let limit = deletions.len() + capacity;
        for &DeletedReplica { due, block, generation } in due_replicas {
            let key = (location.storage, block, generation);
            if deletions.len() < limit || deletions.get(location.node, &key).is_some() {
                deletions.entry(location.node, key, || DeletionOrder { due, expires_at }).expires_at = expires_at;
            }
        }
    }

    /// Removes the orders of deletions that the state has recorded, or that must not be sent. Returns whether there was one.
    pub(in crate::leader) fn finish_deletions(&self, storage: StorageId, replicas: &[DeletedReplica]) -> bool {
        let deletions = &mut self.tasks().deletions;
        let count = deletions.len();
        for replica in replicas {
            deletions.remove(&(storage, replica.block, replica.generation));
        }
        deletions.len() < count
    }

    /// Withdraws the deletions that no datanode has been given.
    pub(in crate::leader) fn withdraw_deletions(&self) {
        self.tasks().deletions.retain(|_, deletion| deletion.sent.is_some());
    }

    /// Returns whether a datanode is to verify fewer than `budget` bytes. Repairs wait in the same queue of the datanode.
    pub(in crate::leader) fn has_check_budget(&self, node: NodeId, budget: ByteSize) -> bool {
        let tasks = self.tasks();
        let lengths = || tasks.checks.tasks_of(node).map(|check| check.length.get());
        tasks.checks.len() < tasks.limit()
            && lengths().count() < MAX_CHECKS_PER_REPLY
            && lengths().sum::<u64>() < budget.get()
    }

    /// Orders a datanode to drop its queued deletions of a replica, and to verify the replica.
    pub(in crate::leader) fn cancel_deletion(&self, location: BlockLocation, block: BlockId, row: &BlockRow) {
        let checks = &mut self.tasks().checks;
        let key = (location.storage, block, row.generation);
        if checks.get(location.node, &key).is_none_or(|check| !check.cancels_deletion) {
            checks.remove(&key);
            checks.entry(location.node, key, || CheckOrder { cancels_deletion: true, ..CheckOrder::new(row.length) });
        }
    }
}

/// Returns the deletions to send to a datanode.
pub(super) fn dispatch(
    deletions: &mut OrderTable<ReplicaKey, DeletionOrder>,
    node: NodeId,
    now: Instant,
) -> impl Iterator<Item = v1::Task> {
    deletions.expire(node, |order| match order.sent {
        Some(_) => order.is_overdue(now, DELETE_TIMEOUT),
        None => now >= order.task.expires_at,
    });
    deletions.send(node, now, Duration::MAX).map(|((storage, block, generation), order)| {
        let storage = storage.as_bytes().to_vec();
        let delete = v1::DeleteReplica {
            storage,
            block: Some(block.into()),
            generation: generation.get(),
            due: order.due.nanos(),
        };
        v1::Task { kind: Some(v1::task::Kind::Delete(delete)) }
    })
}
