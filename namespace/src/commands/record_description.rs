use minicbor::{Decode, Encode};
use types::{BlockId, GenStamp, StorageId};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, Reply};
use crate::rules::replicas;
use crate::rules::transaction::Transaction;

/// Records that a volume has stored the description of a stripe beside its parity block. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RecordDescription {
    #[n(0)]
    pub block: BlockId,
    #[n(1)]
    pub generation: GenStamp,
    #[n(2)]
    pub storage: StorageId,
}

impl Operation for RecordDescription {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("RecordDescription")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { block, generation, storage } = *self;
        let mut row = replicas::committed(txn, block, generation)?;
        if row.replicas.iter().any(|location| location.storage == storage) {
            row.described_on = Some(storage);
            txn.put_block(block, &row);
        }
        Ok(Reply::Done)
    }
}
