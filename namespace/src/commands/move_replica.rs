use minicbor::{Decode, Encode};
use types::{BlockId, GenStamp, StorageId};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, BlockLocation, Error, Outcome, Reply};
use crate::rules::replicas;
use crate::rules::transaction::Transaction;

/// Records a verified copy of a replica and deletes the source replica, unless the block now needs both. Issued by the
/// leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct MoveReplica {
    #[n(0)]
    pub block: BlockId,
    #[n(1)]
    pub generation: GenStamp,
    #[n(2)]
    pub source: StorageId,
    #[n(3)]
    pub target: BlockLocation,
}

impl Operation for MoveReplica {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("MoveReplica")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { block, generation, source, target } = *self;
        let mut row = replicas::committed(txn, block, generation)?;
        if !row.replicas.contains(&target) {
            if row.is_listed_on(target.storage) {
                return Err(Error::ReplicaInTheWay { block, storage: target.storage }.into());
            }
            row.replicas.push(target);
        }
        if row.surplus() > 0
            && row.stripe.is_none()
            && source != target.storage
            && let Some(location) = replicas::take(&mut row.replicas, source)
        {
            txn.discard_replicas(block, &mut row, generation, [location]);
        }
        replicas::drop_bad_if_enough(txn, block, &mut row);
        txn.put_block(block, &row);
        Ok(Reply::Done)
    }
}
