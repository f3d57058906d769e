use minicbor::{Decode, Encode};
use types::SessionId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, Reply};
use crate::rules::delegations;
use crate::rules::transaction::Transaction;

/// Revokes all delegations of a session that has not responded to a recall. Its uncommitted changes are lost. Issued by
/// the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RevokeDelegations {
    #[n(0)]
    pub session: SessionId,
}

impl Operation for RevokeDelegations {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("RevokeDelegations")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        delegations::revoke(txn, self.session)?;
        Ok(Reply::Done)
    }
}
