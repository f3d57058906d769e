use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, PathRef, Reply};
use crate::rules::snapshots::SnapshotDirectory;
use crate::rules::transaction::Transaction;

/// Deletes a snapshot. Garbage collection frees its rows and blocks.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct DeleteSnapshot {
    #[n(0)]
    pub place: PathRef,
    #[n(1)]
    pub name: String,
}

impl Operation for DeleteSnapshot {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("DeleteSnapshot").on(&self.place).and(self.name.clone())
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let mut directory = SnapshotDirectory::of_owner(&txn.rows, txn.caller, &self.place)?;
        let row = directory.changeable(&txn.rows, txn.caller, &self.name)?;
        directory.delete(txn, row)?;
        Ok(Reply::Done)
    }
}
