use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, NotificationError, Outcome, Reply, key};
use crate::rules::feeds::subscriptions;
use crate::rules::transaction::Transaction;

/// Removes a target of notifications. Requires the superuser.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RemoveTarget {
    #[n(0)]
    pub name: String,
    /// Whether its subscriptions are removed too. Otherwise there must be none.
    #[n(1)]
    pub force: bool,
}

impl Operation for RemoveTarget {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("RemoveTarget").on(self.name.clone())
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        subscriptions::check_operator(txn.caller)?;
        subscriptions::require_target(&txn.rows, &self.name)?;
        for row in subscriptions::all(&txn.rows)?.into_iter().filter(|row| row.target == self.name) {
            if !self.force {
                return Err(NotificationError::TargetInUse { bucket: row.bucket }.into());
            }
            subscriptions::remove(txn, &row)?;
        }
        txn.remove(key::target(&self.name));
        Ok(Reply::Done)
    }
}
