use minicbor::{Decode, Encode};
use types::{BlockId, ByteSize, InodeId};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Error, Outcome, Reply};
use crate::rules::transaction::Transaction;
use crate::rules::writer::FileUnderLease;

/// Drops the open block after its pipeline could not be set up, so that `AddBlock` can choose other datanodes. Refused
/// if any byte of the block is visible.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct AbandonBlock {
    #[n(0)]
    pub inode: InodeId,
    #[n(1)]
    pub block: BlockId,
}

impl Operation for AbandonBlock {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("AbandonBlock").on(self.inode)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let block = self.block;
        let mut leased_file = FileUnderLease::of_session(txn, self.inode)?;
        let row = leased_file.writing_block(txn, block)?;
        if row.length > ByteSize::ZERO {
            return Err(Error::BlockVisible { block, length: row.length }.into());
        }
        leased_file.drop_block(txn, block, &row)?;
        leased_file.save(txn)?;
        Ok(Reply::Done)
    }
}
