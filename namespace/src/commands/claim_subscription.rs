use minicbor::{Decode, Encode};
use types::{ClusterLevel, SubscriptionId};

use crate::commands::operation::{Operation, level_5_if};
use crate::model::feed::COMPLETE_EVENTS;
use crate::model::{AuditedOperation, NotificationError, Outcome, Reply};
use crate::rules::feeds::subscriptions;
use crate::rules::transaction::Transaction;

/// Makes the session the only sender of a subscription, unless another one is. Requires the superuser.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ClaimSubscription {
    #[n(0)]
    pub id: SubscriptionId,
    /// Set, and never `false`, by a gateway of level 5. From then on, older ones are refused: their sequencers would be lower.
    #[n(1)]
    pub keeps_detail: Option<bool>,
}

impl Operation for ClaimSubscription {
    fn since_fields(&self) -> ClusterLevel {
        level_5_if(self.keeps_detail.is_some())
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("ClaimSubscription")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let (mut row, _) = subscriptions::open(&txn.rows, txn.caller, self.id)?;
        let session = txn.require_session()?;
        if subscriptions::holder(&txn.rows, &row, txn.now)?.is_some_and(|holder| holder != session)
            || txn.level() >= COMPLETE_EVENTS && subscriptions::is_queued(&row, &subscriptions::all(&txn.rows)?)
        {
            return Err(NotificationError::NotHolder { bucket: row.bucket }.into());
        }
        if self.keeps_detail.is_some() {
            row.detail.get_or_insert_default();
        } else {
            let policy = subscriptions::policy_of(&txn.rows, &row.target)?;
            if row.detail.is_some() || policy.refused_to.is_some() || policy.expands_trees {
                return Err(NotificationError::OutdatedGateway { bucket: row.bucket }.into());
            }
        }
        row.claim = Some((session, txn.now));
        subscriptions::store(txn, &row)?;
        Ok(Reply::Done)
    }
}
