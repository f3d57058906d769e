use std::time::Duration;

use minicbor::{Decode, Encode};
use types::Timestamp;

use crate::commands::operation::Operation;
use crate::model::{
    AuditedOperation, BlockLocation, BlockState, DeletedReplica, OrphanReplica, Outcome, Reply, Rows, ViewError,
};
use crate::rules::transaction::Transaction;

/// Schedules the deletion of orphan replicas: immediately if the block has enough other replicas, and after the grace
/// period if the block no longer exists. Each is rechecked, and kept if it has become listed or needed. Issued by the
/// leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct DropUnlisted {
    #[n(0)]
    pub location: BlockLocation,
    #[n(1)]
    pub replicas: Vec<OrphanReplica>,
    #[n(2)]
    pub grace_nanos: u64,
}

impl Operation for DropUnlisted {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("DropUnlisted")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let delete_at = txn.now.saturating_add(Duration::from_nanos(self.grace_nanos));
        for replica in &self.replicas {
            drop_orphan(txn, self.location, *replica, delete_at)?;
        }
        Ok(Reply::Done)
    }
}

fn drop_orphan(
    txn: &mut Transaction<'_>,
    location: BlockLocation,
    OrphanReplica { block, generation }: OrphanReplica,
    delete_at: Timestamp,
) -> Result<(), ViewError> {
    let Some(mut row) = txn.rows.block(block)? else {
        // Ids are never reused (invariant 8), so a missing block of an allocated inode number was permanently deleted.
        // An unallocated number means that the replica belongs to a state that this one does not know.
        if block.inode() < txn.system.next_inode {
            txn.schedule_removal(location, &DeletedReplica { due: delete_at, block, generation }, None);
        }
        return Ok(());
    };
    let is_listed = row.is_listed_on(location.storage);
    let is_fully_replicated = row.is_readable() && row.missing() == 0;
    if row.state == BlockState::Committed && !is_listed && is_fully_replicated && generation <= row.generation {
        txn.discard_replicas(block, &mut row, generation, [location]);
        txn.put_block(block, &row);
    }
    Ok(())
}
