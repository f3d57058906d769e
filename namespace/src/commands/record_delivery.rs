use minicbor::{Decode, Encode};
use types::SubscriptionId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, NotificationError, Outcome, Reply};
use crate::rules::feeds::subscriptions;
use crate::rules::transaction::Transaction;

/// Advances the cursor of a subscription, and renews or releases the claim. Requires the session that has it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RecordDelivery {
    #[n(0)]
    pub id: SubscriptionId,
    /// The number of the first event that the target has not acknowledged.
    #[n(1)]
    pub next: u64,
    /// The reason why that event could not be sent. It releases the claim.
    #[n(2)]
    pub error: Option<String>,
    #[n(3)]
    pub release: bool,
}

impl Operation for RecordDelivery {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("RecordDelivery")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let (mut row, feed) = subscriptions::open(&txn.rows, txn.caller, self.id)?;
        let session = txn.require_session()?;
        if row.claim.is_none_or(|(holder, _)| holder != session) {
            return Err(NotificationError::NotHolder { bucket: row.bucket }.into());
        }
        subscriptions::advance(&mut row, &feed, self.next)?;
        if let Some(error) = &self.error {
            // An operator may have skipped the event during the attempt.
            row.failures = row.failures.saturating_add(u32::from(self.next == row.next));
            row.last_error = Some((txn.now, error.clone()));
        }
        row.claim = (!self.release && self.error.is_none()).then_some((session, txn.now));
        subscriptions::store(txn, &row)?;
        Ok(Reply::Done)
    }
}
