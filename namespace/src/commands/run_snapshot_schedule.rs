use minicbor::{Decode, Encode};
use types::InodeId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, PathRef, Reply};
use crate::rules::snapshots::{SnapshotDirectory, schedule};
use crate::rules::transaction::Transaction;

/// Takes the snapshot of a schedule if it is due, and deletes the oldest ones of that schedule. Issued by the leader.
///
/// Any number of missed runs result in one snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RunSnapshotSchedule {
    #[n(0)]
    pub directory: InodeId,
    #[n(1)]
    pub every_nanos: u64,
}

impl Operation for RunSnapshotSchedule {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("RunSnapshotSchedule").on(self.directory)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let place = PathRef { base: self.directory, path: Vec::new() };
        let mut directory = SnapshotDirectory::of_owner(&txn.rows, txn.caller, &place)?;
        let taken = schedule::run(txn, &mut directory, self.every_nanos)?;
        Ok(taken.map_or(Reply::Done, |snapshot| Reply::Snapshot { snapshot }))
    }
}
