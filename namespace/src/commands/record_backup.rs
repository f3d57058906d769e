use minicbor::{Decode, Encode};
use types::Timestamp;

use crate::commands::operation::Operation;
use crate::model::backup::BackupsRow;
use crate::model::{AuditedOperation, Outcome, Reply, key};
use crate::rules::transaction::Transaction;

/// Records the start or the end of a backup. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RecordBackup {
    /// The start of a backup that is complete. `None`: one starts now.
    #[n(0)]
    pub completed: Option<Timestamp>,
}

impl Operation for RecordBackup {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("RecordBackup")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let mut row = BackupsRow::load(&txn.rows)?;
        match self.completed {
            Some(started) => row.completed = row.completed.max(started),
            None => row.attempted = txn.now,
        }
        txn.put(key::BACKUPS.to_vec(), &row);
        Ok(Reply::Done)
    }
}
