use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, PathRef, Reply};
use crate::rules::snapshots::SnapshotDirectory;
use crate::rules::transaction::Transaction;

/// Renames a snapshot. A scheduled one leaves its schedule, which then does not delete it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RenameSnapshot {
    #[n(0)]
    pub place: PathRef,
    #[n(1)]
    pub from: String,
    #[n(2)]
    pub to: String,
}

impl Operation for RenameSnapshot {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("RenameSnapshot").on(&self.place).and(format!("{} -> {}", self.from, self.to))
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let mut directory = SnapshotDirectory::of_owner(&txn.rows, txn.caller, &self.place)?;
        let row = directory.changeable(&txn.rows, txn.caller, &self.from)?;
        if self.from != self.to {
            directory.rename(txn, row, &self.to)?;
        }
        Ok(Reply::Done)
    }
}
