use minicbor::{Decode, Encode};
use types::notification::{MAX_TARGET_NAME, is_target_name};

use crate::commands::operation::Operation;
use crate::model::limits::MAX_TARGETS;
use crate::model::notification::TargetRow;
use crate::model::{AuditedOperation, NotificationError, Outcome, Reply, Rows, View, key};
use crate::rules::feeds::subscriptions;
use crate::rules::transaction::Transaction;

/// Defines a target of notifications. Requires the superuser.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct PutTarget {
    #[n(0)]
    pub row: TargetRow,
    /// Whether the target may exist. Its subscriptions keep their cursors.
    #[n(1)]
    pub replace: bool,
}

impl Operation for PutTarget {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("PutTarget").on(self.row.name.clone()).and(self.row.description.clone())
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        subscriptions::check_operator(txn.caller)?;
        let name = &self.row.name;
        if !is_target_name(name) {
            return Err(NotificationError::InvalidTargetName { limit: MAX_TARGET_NAME as u32 }.into());
        }
        let exists = txn.rows.get(&key::target(name))?.is_some();
        if exists && !self.replace {
            return Err(NotificationError::TargetExists { name: name.clone() }.into());
        }
        if !exists && txn.rows.page(&key::targets(), usize::MAX)?.len() >= MAX_TARGETS as usize {
            return Err(NotificationError::TooManyTargets { limit: MAX_TARGETS }.into());
        }
        txn.put(key::target(name), &self.row);
        Ok(Reply::Done)
    }
}
