use minicbor::{Decode, Encode};
use types::SubscriptionId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, Reply};
use crate::rules::feeds::subscriptions;
use crate::rules::transaction::Transaction;

/// Moves the cursor of a subscription past an event, unless it has passed it. Requires the superuser.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SkipNotification {
    #[n(0)]
    pub id: SubscriptionId,
    #[n(1)]
    pub sequence: u64,
}

impl Operation for SkipNotification {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("SkipNotification").on(self.id.to_string()).and(self.sequence.to_string())
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let (mut row, feed) = subscriptions::open(&txn.rows, txn.caller, self.id)?;
        subscriptions::advance(&mut row, &feed, self.sequence.saturating_add(1))?;
        subscriptions::store(txn, &row)?;
        Ok(Reply::Done)
    }
}
