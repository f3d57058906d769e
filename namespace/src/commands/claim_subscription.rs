use minicbor::{Decode, Encode};
use types::SubscriptionId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, NotificationError, Outcome, Reply};
use crate::rules::feeds::subscriptions;
use crate::rules::transaction::Transaction;

/// Makes the session the only sender of a subscription, unless another one is. Requires the superuser.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ClaimSubscription {
    #[n(0)]
    pub id: SubscriptionId,
}

impl Operation for ClaimSubscription {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("ClaimSubscription")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let (mut row, _) = subscriptions::open(&txn.rows, txn.caller, self.id)?;
        let session = txn.require_session()?;
        if subscriptions::holder(&txn.rows, &row, txn.now)?.is_some_and(|holder| holder != session) {
            return Err(NotificationError::NotHolder { bucket: row.bucket }.into());
        }
        row.claim = Some((session, txn.now));
        subscriptions::store(txn, &row)?;
        Ok(Reply::Done)
    }
}
