use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, PathRef, Reply, SnapshotOrigin};
use crate::rules::snapshots::{SnapshotCause, SnapshotDirectory, schedule};
use crate::rules::transaction::Transaction;

/// Takes a snapshot of a directory in constant time. Requires its owner.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct CreateSnapshot {
    #[n(0)]
    pub place: PathRef,
    #[n(1)]
    pub name: String,
    #[n(2)]
    pub origin: Option<SnapshotOrigin>,
}

impl Operation for CreateSnapshot {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("CreateSnapshot").on(&self.place).and(self.name.clone())
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let mut directory = SnapshotDirectory::of_owner(&txn.rows, txn.caller, &self.place)?;
        let snapshot = directory.create(txn, &self.name, SnapshotCause::Request(self.origin))?;
        if self.origin.is_some() {
            schedule::end_round(txn, &mut directory)?;
        }
        Ok(Reply::Snapshot { snapshot })
    }
}
