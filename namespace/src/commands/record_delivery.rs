use minicbor::{Decode, Encode};
use types::notification::DeliveryState;
use types::{ClusterLevel, SubscriptionId};

use crate::commands::operation::{Operation, level_5_if};
use crate::model::notification::DeliveryDetail;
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
    /// The first such record within that event, and the state of the sender. From level 5 on.
    #[n(4)]
    pub detail: Option<DeliveryDetail>,
}

impl Operation for RecordDelivery {
    fn since_fields(&self) -> ClusterLevel {
        level_5_if(self.detail.is_some())
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("RecordDelivery")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let (mut row, feed) = subscriptions::open(&txn.rows, txn.caller, self.id)?;
        let session = txn.require_session()?;
        if row.claim.is_none_or(|(holder, _)| holder != session) {
            return Err(NotificationError::NotHolder { bucket: row.bucket }.into());
        }
        // The claim may be from before level 5.
        if self.detail.is_some() {
            row.detail.get_or_insert_default();
        }
        let position = DeliveryDetail::position(self.detail.as_ref(), self.next);
        subscriptions::advance(&mut row, &feed, position.clone())?;
        // An operator may have skipped the record during the attempt.
        let is_current = position == row.position();
        if let Some((stored, DeliveryDetail { state, .. })) = row.detail.as_mut().zip(self.detail.as_ref()) {
            let has_failed_alone = stored.state.has_failed_alone || state.has_failed_alone && is_current;
            stored.state = DeliveryState { has_failed_alone, ..*state };
        }
        if let Some(error) = &self.error {
            row.failures = row.failures.saturating_add(u32::from(is_current));
            row.last_error = Some((txn.now, error.clone()));
        }
        row.claim = (!self.release && self.error.is_none()).then_some((session, txn.now));
        subscriptions::store(txn, &row)?;
        Ok(Reply::Done)
    }
}
