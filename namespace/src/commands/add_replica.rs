use minicbor::{Decode, Encode};
use types::{BlockId, GenStamp};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, BlockLocation, Error, Outcome, Reply};
use crate::rules::replicas;
use crate::rules::transaction::Transaction;

/// Records a replica that was copied or completed, and read back. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct AddReplica {
    #[n(0)]
    pub block: BlockId,
    #[n(1)]
    pub generation: GenStamp,
    #[n(2)]
    pub location: BlockLocation,
}

impl Operation for AddReplica {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("AddReplica")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { block, generation, location } = *self;
        let mut row = replicas::committed(txn, block, generation)?;
        if row.replicas.contains(&location) {
            return Ok(Reply::Done);
        }
        row.take_former(location.storage);
        if row.is_listed_on(location.storage) {
            return Err(Error::ReplicaInTheWay { block, storage: location.storage }.into());
        }
        row.replicas.push(location);
        // A description is deleted with the replica beside which it is stored.
        row.described_on.take_if(|storage| *storage == location.storage);
        replicas::drop_bad_if_enough(txn, block, &mut row);
        txn.put_block(block, &row);
        Ok(Reply::Done)
    }
}
