use minicbor::{Decode, Encode};
use types::InodeId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, Reply};
use crate::rules::events::transfers;
use crate::rules::transaction::Transaction;

/// Lets subscriptions receive the result of the session's transfer into a directory.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct EndTransfer {
    #[n(0)]
    pub directory: InodeId,
    /// Whether all steps have succeeded.
    #[n(1)]
    pub is_complete: bool,
}

impl Operation for EndTransfer {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("EndTransfer").on(self.directory)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        transfers::end(txn, self.directory, self.is_complete)?;
        Ok(Reply::Done)
    }
}
