use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::limits::MAX_STEP;
use crate::model::{AuditedOperation, Outcome, Reply};
use crate::rules::replica_index;
use crate::rules::transaction::Transaction;

/// Adds the next blocks to a replica index that is incomplete. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct IndexReplicas {
    /// The most blocks to add.
    #[n(0)]
    pub limit: u32,
}

impl Operation for IndexReplicas {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("IndexReplicas")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        Ok(Reply::Step { more: replica_index::extend(txn, self.limit.clamp(1, MAX_STEP) as usize)? })
    }
}
