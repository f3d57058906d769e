use minicbor::{Decode, Encode};
use types::SessionId;

use crate::commands::expire_session::ExpireSession;
use crate::commands::operation::Operation;
use crate::model::limits::CLOSE_LEASES;
use crate::model::{AuditedOperation, Outcome, Reply};
use crate::rules::transaction::Transaction;

/// Ends a session at the request of its client, and releases its leases immediately. Work that exceeds one step is left
/// to [`ExpireSession`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct CloseSession {
    #[n(0)]
    pub session: SessionId,
}

impl Operation for CloseSession {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("CloseSession")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        ExpireSession { session: self.session, limit: CLOSE_LEASES }.step(txn, false)
    }
}
