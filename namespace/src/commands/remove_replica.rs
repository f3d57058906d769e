use minicbor::{Decode, Encode};
use types::{BlockId, GenStamp, StorageId};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Effect, Error, Outcome, Reply, StripeError};
use crate::rules::replicas;
use crate::rules::transaction::Transaction;

/// Removes a replica that is damaged, lost or one too many, unless no good one would be left (invariant 6). Of a block
/// in a stripe it removes only damaged replicas. A former replica stays until the block has all its copies (invariant 19).
/// Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RemoveReplica {
    #[n(0)]
    pub block: BlockId,
    #[n(1)]
    pub generation: GenStamp,
    #[n(2)]
    pub storage: StorageId,
}

impl Operation for RemoveReplica {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("RemoveReplica")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { block, generation, storage } = *self;
        let mut row = replicas::committed(txn, block, generation)?;
        if row.stripe.is_some() && row.replicas.iter().any(|location| location.storage == storage) {
            return Err(Error::from(StripeError::InStripe(block)).into());
        }
        let taken = replicas::take(&mut row.replicas, storage).or_else(|| replicas::take(&mut row.bad, storage));
        let former = row.take_former(storage);
        let Some(location) = taken.or(former) else { return Ok(Reply::Done) };
        if former.is_some() && row.missing() > 0 {
            return Err(Error::from(StripeError::LowersMargin(block)).into());
        }
        if !row.is_readable() {
            return Err(Error::LastReplica { block, storage }.into());
        }
        txn.discard_replicas(block, &mut row, generation, [location]);
        txn.put_block(block, &row);
        if row.missing() > 0 {
            txn.effect(Effect::ReplicationShort(block));
        }
        Ok(Reply::Done)
    }
}
