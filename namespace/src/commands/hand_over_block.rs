use minicbor::{Decode, Encode};
use types::BlockId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, Reply};
use crate::rules::transaction::Transaction;
use crate::rules::writer::FileUnderLease;

/// Hands the open block of a stream to recovery, because its writer cannot finish it. Afterwards the file is closed, or returns to its
/// named writer.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct HandOverBlock {
    #[n(0)]
    pub block: BlockId,
}

impl Operation for HandOverBlock {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("HandOverBlock").on(self.block.inode())
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let leased_file = FileUnderLease::of_session(txn, self.block.inode())?;
        // A newer stream of the same session has another block.
        leased_file.writing_block(txn, self.block)?;
        leased_file.release(txn)?;
        Ok(Reply::Done)
    }
}
