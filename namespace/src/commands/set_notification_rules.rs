use std::collections::BTreeMap;

use minicbor::{Decode, Encode};
use types::notification::{self, NotificationRule};
use types::{InodeId, SubscriptionId};

use crate::commands::operation::Operation;
use crate::model::limits::{MAX_SUBSCRIPTIONS, MAX_SUBSCRIPTIONS_OF_USER};
use crate::model::notification::{SelectionRow, SubscriptionRow};
use crate::model::{AuditSubject, AuditedOperation, NotificationError, Outcome, Reply, key};
use crate::rules::feeds::subscriptions;
use crate::rules::transaction::Transaction;
use crate::rules::{access, bucket, feeds, versions};

/// Replaces the notification rules of a bucket. A target that stays keeps its cursor. Requires the owner of the bucket.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetNotificationRules {
    #[n(0)]
    pub bucket: String,
    #[n(1)]
    pub rules: Vec<NotificationRule>,
}

impl Operation for SetNotificationRules {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("SetNotificationRules").on(AuditSubject::bucket(&self.bucket))
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let directory = bucket::open(&txn.rows, txn.caller, &self.bucket)?.inode;
        versions::check_bucket_owner(&txn.rows, txn.caller, directory, &self.bucket)?;
        notification::validate(&self.rules)
            .map_err(|error| NotificationError::InvalidRules { reason: error.to_string() })?;
        let mut by_target: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for (position, rule) in (0..).zip(&self.rules) {
            by_target.entry(rule.target()).or_default().push((position, rule.clone()));
        }
        let existing = subscriptions::of_bucket(&txn.rows, &self.bucket)?;
        // Removals come first, so that a bucket at a limit can change its target.
        for row in existing.iter().filter(|row| !by_target.contains_key(row.target.as_str())) {
            subscriptions::remove(txn, row)?;
        }
        for (target, rules) in by_target {
            let id = match existing.iter().find(|row| row.target == target) {
                Some(row) => row.id,
                None => self.subscribe(txn, directory, target)?,
            };
            let author = txn.caller.unprivileged_principal().cloned();
            txn.put(key::selection(id), &SelectionRow { rules, author });
        }
        Ok(Reply::Done)
    }
}

impl SetNotificationRules {
    fn subscribe(&self, txn: &mut Transaction<'_>, directory: InodeId, target: &str) -> Outcome<SubscriptionId> {
        let target = subscriptions::require_target(&txn.rows, target)?.name;
        let owner = access::directory_entry(&txn.rows, directory)?.0.uid;
        let others = subscriptions::all(&txn.rows)?;
        if others.len() >= MAX_SUBSCRIPTIONS as usize {
            return Err(NotificationError::TooManySubscriptions { limit: MAX_SUBSCRIPTIONS }.into());
        }
        let owned = others.iter().filter(|row| row.owner == owner).count();
        if owned >= MAX_SUBSCRIPTIONS_OF_USER as usize && !txn.caller.is_superuser() {
            return Err(NotificationError::TooManyOfUser { uid: owner, limit: MAX_SUBSCRIPTIONS_OF_USER }.into());
        }
        let next = feeds::find_or_start(txn, directory)?.next;
        let id = SubscriptionId::new(txn.next_inode().get());
        let bucket = self.bucket.clone();
        let row = SubscriptionRow {
            id,
            directory,
            bucket,
            target,
            owner,
            next,
            end: None,
            claim: None,
            failures: 0,
            last_error: None,
        };
        subscriptions::store(txn, &row)?;
        Ok(id)
    }
}
