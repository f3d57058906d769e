use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, PathRef, Reply};
use crate::rules::transaction::Transaction;
use crate::rules::tree;

/// Moves a file or directory to another path.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Rename {
    #[n(0)]
    pub from: PathRef,
    #[n(1)]
    pub to: PathRef,
    /// Whether to replace an existing file or empty directory, as rename(2) does.
    #[n(2)]
    pub overwrite: bool,
}

impl Operation for Rename {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("Rename").on(&self.from).and(&self.to)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        tree::rename(txn, &self.from, &self.to, self.overwrite)?;
        Ok(Reply::Done)
    }
}
