use minicbor::{Decode, Encode};
use types::StorageId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, DeletedReplica, Outcome, Reply, Rows, View, key};
use crate::rules::transaction::Transaction;

/// Confirms that replicas were deleted from a storage, which may then receive copies of their blocks again (invariant
/// 7). Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ReplicasDeleted {
    #[n(0)]
    pub storage: StorageId,
    #[n(1)]
    pub replicas: Vec<DeletedReplica>,
}

impl Operation for ReplicasDeleted {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("ReplicasDeleted")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        for replica in &self.replicas {
            let key = key::removal(self.storage, replica);
            if txn.rows.get(&key)?.is_none() {
                continue;
            }
            txn.remove(key);
            if let Some(mut row) = txn.rows.block(replica.block)? {
                row.leaving.retain(|location| location.storage != self.storage);
                txn.put_block(replica.block, &row);
            }
        }
        Ok(Reply::Done)
    }
}
