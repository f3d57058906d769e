//! The results of applying a request: its reply, its writes, and hints for the leader.

use types::{BlockId, InodeId, StorageId};

use crate::model::error::Error;
use crate::model::reply::Reply;
use crate::model::view::RowWrite;

/// The result of applying one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    pub reply: Result<Reply, Error>,
    /// The writes, which must be stored atomically (invariant 1).
    pub writes: Vec<RowWrite>,
    pub effects: Vec<Effect>,
}

/// A hint that there is work for the leader. Losing one is safe, because scans of the state find the same work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    /// There is new garbage for `GcStep` to free.
    GarbageAdded,
    /// This storage has replicas to delete.
    ReplicasToDelete(StorageId),
    /// This block has fewer good replicas than wanted.
    ReplicationShort(BlockId),
    /// Locks on this inode were released or downgraded, so waiters can retry.
    LocksReleased(InodeId),
}
