use minicbor::{Decode, Encode};
use types::notification::{MAX_TARGET_NAME, is_target_name};
use types::{ClusterLevel, InodeId};

use crate::commands::operation::{Operation, level_5_if};
use crate::model::limits::MAX_TARGETS;
use crate::model::notification::TargetRow;
use crate::model::{AuditedOperation, BucketRow, NotificationError, Outcome, Reply, Rows, View, codec, key};
use crate::rules::feeds::subscriptions;
use crate::rules::transaction::Transaction;
use crate::rules::{access, resolve};

/// Write permission for the group and for others. With an ACL, the first is its mask.
const WRITABLE_BY_OTHERS: u32 = 0o022;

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
    fn since_fields(&self) -> ClusterLevel {
        level_5_if(self.row.policy.is_some())
    }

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
        if let Some(policy) = &self.row.policy {
            let mut subscribed = subscriptions::all(&txn.rows)?.into_iter().filter(|row| row.target == *name);
            subscribed.try_for_each(|row| subscriptions::check_owner(&txn.rows, &row, policy))?;
            policy.refused_to.map_or(Ok(()), |directory| check_refusal_directory(txn, directory))?;
        }
        txn.put(key::target(name), &self.row);
        Ok(Reply::Done)
    }
}

/// Refuses a directory in which a user could replace the files, or in which they would cause notifications themselves.
fn check_refusal_directory(txn: &Transaction<'_>, directory: InodeId) -> Outcome<()> {
    let refuse = |reason: String| Err(NotificationError::UnsuitableDirectory { reason }.into());
    if !resolve::is_attached(&txn.rows, directory)? {
        return refuse("does not exist".to_owned());
    }
    let (row, _) = access::directory_entry(&txn.rows, directory)?;
    if row.uid != 0 && row.uid != txn.caller.uid() || row.mode & WRITABLE_BY_OTHERS != 0 {
        return refuse("must belong to the superuser, and be writable by no other user".to_owned());
    }
    for (key, value) in txn.rows.page(&key::buckets(), usize::MAX)? {
        if resolve::is_within(&txn.rows, directory, codec::decode::<BucketRow>(&key, &value)?.inode)? {
            return refuse(format!("lies in bucket {}; choose one outside all buckets", key::text_of(&key)?));
        }
    }
    Ok(())
}
