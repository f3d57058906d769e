use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::incident::IncidentKind;
use crate::model::{AuditedOperation, Outcome, Reply};
use crate::rules::incidents;
use crate::rules::transaction::Transaction;

/// Records that a client has lost writes which it had acknowledged. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ReportLostWrites {
    /// Describes the client.
    #[n(0)]
    pub client: String,
    /// Some of the affected paths.
    #[n(1)]
    pub paths: String,
    #[n(2)]
    pub count: u64,
}

impl Operation for ReportLostWrites {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("ReportLostWrites")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        txn.caller.check_superuser(|| "incidents".to_owned())?;
        incidents::record(txn, IncidentKind::LostWrites, (self.client.clone(), self.paths.clone()), self.count)?;
        Ok(Reply::Done)
    }
}
