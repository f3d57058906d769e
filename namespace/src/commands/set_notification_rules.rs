use std::collections::BTreeMap;

use minicbor::{Decode, Encode};
use types::notification::{self, DeliveryPosition, NotificationRule};
use types::{ClusterLevel, InodeId, SubscriptionId};

use crate::commands::operation::{Operation, level_5_if};
use crate::model::limits::{MAX_SUBSCRIPTIONS, MAX_SUBSCRIPTIONS_OF_USER};
use crate::model::notification::{SelectionRow, SubscriptionRow};
use crate::model::{AuditSubject, AuditedOperation, NotificationError, Outcome, Principal, Reply, Rows, key};
use crate::rules::feeds::subscriptions;
use crate::rules::transaction::Transaction;
use crate::rules::{access, bucket, feeds, standby, versions};

/// Replaces the notification rules of a bucket. A target that stays keeps its cursor. Requires the owner of the bucket.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetNotificationRules {
    #[n(0)]
    pub bucket: String,
    #[n(1)]
    pub rules: Vec<NotificationRule>,
    /// Set by a mirror. In a standby, the rules are then dormant until the failover. From level 5 on.
    #[n(2)]
    pub copy: Option<CopiedRules>,
}

/// The origin of rules that come from another cluster.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct CopiedRules {
    /// The user who has set them there, or `None` for the superuser. It counts only if the caller is the superuser.
    #[n(0)]
    pub author: Option<Principal>,
}

impl Operation for SetNotificationRules {
    fn since_fields(&self) -> ClusterLevel {
        level_5_if(self.copy.is_some())
    }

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
        let author = txn.caller.unprivileged_principal().cloned().or_else(|| self.copy.clone()?.author);
        let is_dormant = self.copy.is_some() && standby::contains(&txn.rows, directory)?;
        for (target, rules) in by_target {
            let mut row = match existing.iter().find(|row| row.target == target) {
                Some(row) => row.clone(),
                None => self.subscribe(txn, directory, target)?,
            };
            subscriptions::check_owner(&txn.rows, &row, &subscriptions::policy_of(&txn.rows, target)?)?;
            let selection = SelectionRow { rules, author: author.clone() };
            // The records of an event are numbered by their rules, so other rules begin the event again.
            if row.detail.is_some()
                && (is_dormant || txn.rows.row(&key::selection(row.id))?.as_ref() != Some(&selection))
            {
                row.move_to(DeliveryPosition::before(row.next));
            }
            row.is_dormant = row.is_dormant.or(is_dormant.then_some(true));
            subscriptions::store(txn, &row)?;
            txn.put(key::selection(row.id), &selection);
        }
        Ok(Reply::Done)
    }
}

impl SetNotificationRules {
    fn subscribe(&self, txn: &mut Transaction<'_>, directory: InodeId, target: &str) -> Outcome<SubscriptionRow> {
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
        Ok(SubscriptionRow {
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
            detail: None,
            is_dormant: None,
        })
    }
}
