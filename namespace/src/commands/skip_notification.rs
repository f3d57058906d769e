use minicbor::{Decode, Encode};
use types::notification::DeliveryPosition;
use types::{ClusterLevel, SubscriptionId};

use crate::commands::operation::{Operation, level_5_if};
use crate::model::{AuditedOperation, NotificationError, Outcome, Reply};
use crate::rules::feeds::subscriptions;
use crate::rules::transaction::Transaction;

/// Moves the cursor of a subscription past an event, unless it has passed it. Requires the superuser.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SkipNotification {
    #[n(0)]
    pub id: SubscriptionId,
    #[n(1)]
    pub sequence: u64,
    /// If set, only this record is skipped, and only if it is the next one and has failed alone. From level 5 on.
    #[n(2)]
    pub record: Option<SkippedRecord>,
}

/// The positions before and after one record.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SkippedRecord {
    #[n(0)]
    pub start: DeliveryPosition,
    #[n(1)]
    pub end: DeliveryPosition,
}

impl Operation for SkipNotification {
    fn since_fields(&self) -> ClusterLevel {
        level_5_if(self.record.is_some())
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("SkipNotification").on(self.id.to_string()).and(self.sequence.to_string())
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let (mut row, feed) = subscriptions::open(&txn.rows, txn.caller, self.id)?;
        let end = match (&self.record, &row.detail) {
            (Some(record), Some(detail)) if detail.state.has_failed_alone && record.start == row.position() => {
                record.end.clone()
            }
            (Some(_), Some(_)) => return Err(NotificationError::NotIsolated { bucket: row.bucket }.into()),
            // An older gateway does not record which request has failed.
            _ => DeliveryPosition::before(self.sequence.saturating_add(1)),
        };
        subscriptions::advance(&mut row, &feed, end)?;
        subscriptions::store(txn, &row)?;
        Ok(Reply::Done)
    }
}
