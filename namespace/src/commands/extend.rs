use minicbor::{Decode, Encode};
use types::InodeId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, BlockDone, Outcome, Reply};
use crate::rules::transaction::Transaction;
use crate::rules::writer::FileUnderLease;

/// Raises the length of the open block that is visible to new readers.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Extend {
    #[n(0)]
    pub inode: InodeId,
    #[n(1)]
    pub written: BlockDone,
}

impl Operation for Extend {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("Extend").on(self.inode)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let mut leased_file = FileUnderLease::of_session(txn, self.inode)?;
        leased_file.extend(txn, &self.written)?;
        if !txn.rows.is_empty() {
            leased_file.save(txn)?;
        }
        Ok(Reply::Done)
    }
}
