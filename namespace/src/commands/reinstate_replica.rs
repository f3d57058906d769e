use minicbor::{Decode, Encode};
use types::{BlockId, GenStamp, StorageId};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Effect, Outcome, Reply};
use crate::rules::replicas;
use crate::rules::transaction::Transaction;

/// Counts a replica again that was marked as damaged, after its datanode has verified all of it. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ReinstateReplica {
    #[n(0)]
    pub block: BlockId,
    #[n(1)]
    pub generation: GenStamp,
    #[n(2)]
    pub storage: StorageId,
}

impl Operation for ReinstateReplica {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("ReinstateReplica")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { block, generation, storage } = *self;
        let mut row = replicas::committed(txn, block, generation)?;
        if let Some(location) = replicas::take(&mut row.bad, storage) {
            row.replicas.push(location);
            row.described_on.take_if(|described_on| *described_on == storage);
            txn.put_block(block, &row);
            txn.effect(Effect::ReplicationShort(block));
        }
        Ok(Reply::Done)
    }
}
