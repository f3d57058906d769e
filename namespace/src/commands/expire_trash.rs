use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, Reply};
use crate::rules::transaction::Transaction;
use crate::rules::trash;

/// Permanently deletes at most `limit` expired trash items. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ExpireTrash {
    #[n(0)]
    pub limit: u32,
}

impl Operation for ExpireTrash {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("ExpireTrash")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        Ok(Reply::Step { more: trash::expire(txn, self.limit)? })
    }
}
