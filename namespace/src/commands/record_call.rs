use std::time::Duration;

use minicbor::{Decode, Encode};
use types::Timestamp;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, CallId, Outcome, Reply, View};
use crate::rules::calls;
use crate::rules::transaction::Transaction;

const MAX_RETENTION: Duration = Duration::from_secs(30 * 24 * 3600);

/// Stores a call of the caller as done until a time, for at most 30 days. Gateways record cancelled credentials in this way.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RecordCall {
    #[n(0)]
    pub call: CallId,
    #[n(1)]
    pub until: Timestamp,
}

impl Operation for RecordCall {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("RecordCall")
    }

    fn apply<V: View>(&self, txn: &mut Transaction<'_, V>) -> Outcome<Reply> {
        calls::record(txn, self.call, self.until.min(txn.now.saturating_add(MAX_RETENTION)), &Reply::Done);
        Ok(Reply::Done)
    }
}
