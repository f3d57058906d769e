use minicbor::{Decode, Encode};
use types::{BlockId, GenStamp, StorageId};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Effect, Outcome, Reply};
use crate::rules::replicas;
use crate::rules::transaction::Transaction;

/// Removes a replica from the row of a restored block, because it was deleted after the backup. Its disk is not at
/// fault, so no incident is recorded. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ForgetReplica {
    #[n(0)]
    pub block: BlockId,
    #[n(1)]
    pub generation: GenStamp,
    #[n(2)]
    pub storage: StorageId,
}

impl Operation for ForgetReplica {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("ForgetReplica")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { block, generation, storage } = *self;
        let mut row = replicas::committed(txn, block, generation)?;
        if txn.system.is_restored(&row) && replicas::take(&mut row.replicas, storage).is_some() {
            txn.put_block(block, &row);
            txn.effect(Effect::ReplicationShort(block));
        }
        Ok(Reply::Done)
    }
}
