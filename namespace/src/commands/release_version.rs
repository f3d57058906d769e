use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, PathRef, Reply};
use crate::rules::transaction::Transaction;
use crate::rules::versions::import::TransferredKey;

/// Moves a current version into the history of its key, and leaves an ordinary copy at its path. Requires the right to replace the key.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ReleaseVersion {
    #[n(0)]
    pub place: PathRef,
}

impl Operation for ReleaseVersion {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("ReleaseVersion").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        if let Some(mut key) = TransferredKey::of_file(txn, &self.place)? {
            key.release(txn)?;
        }
        Ok(Reply::Done)
    }
}
