use std::time::Duration;

use minicbor::{Decode, Encode};
use types::{ClusterLevel, Timestamp};

use crate::commands::operation::{Operation, level_4_if};
use crate::model::{AuditedOperation, CallId, Outcome, Reply};
use crate::rules::calls;
use crate::rules::transaction::Transaction;

const MAX_RETENTION: Duration = Duration::from_secs(30 * 24 * 3600);

/// Stores a call of the caller as done until a time, for at most 30 days. Gateways record cancelled and renewed
/// credentials in this way.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RecordCall {
    #[n(0)]
    pub call: CallId,
    #[n(1)]
    pub until: Timestamp,
    /// A number to store as the result. It replaces an earlier one. Needs level 4.
    #[n(2)]
    pub value: Option<u64>,
}

impl Operation for RecordCall {
    fn since_fields(&self) -> ClusterLevel {
        level_4_if(self.value.is_some())
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("RecordCall")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let result = self.value.map_or(Reply::Done, |value| Reply::RecordedValue { value });
        calls::record(txn, self.call, self.until.min(txn.now.saturating_add(MAX_RETENTION)), &result);
        Ok(Reply::Done)
    }
}
