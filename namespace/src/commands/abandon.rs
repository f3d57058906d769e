use minicbor::{Decode, Encode};
use types::InodeId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Error, Outcome, Reply};
use crate::rules::transaction::Transaction;
use crate::rules::writer::FileUnderLease;

/// Discards an unnamed file that the session is writing, together with its blocks.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Abandon {
    #[n(0)]
    pub inode: InodeId,
}

impl Operation for Abandon {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("Abandon").on(self.inode)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let leased_file = FileUnderLease::of_session(txn, self.inode)?;
        if leased_file.has_name() {
            return Err(Error::AlreadyNamed { inode: self.inode }.into());
        }
        leased_file.abandon(txn)?;
        Ok(Reply::Done)
    }
}
