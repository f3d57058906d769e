//! Time to live and policy of a directory, with the marks and counters that find them.

use types::InodeId;

use crate::model::{DirectoryPolicy, DirectoryRow, DirectorySetting, View, key};
use crate::rules::transaction::Transaction;

/// Has a directory say something else.
pub(crate) fn set_policy<V: View>(
    txn: &mut Transaction<'_, V>,
    inode: InodeId,
    directory: &mut DirectoryRow,
    setting: DirectorySetting,
) {
    let before = directory.policy;
    let mut policy = before.unwrap_or_default();
    match setting {
        DirectorySetting::Replication { count } => policy.replication = count,
        DirectorySetting::Spread { rule } => policy.spread = rule,
        DirectorySetting::Class { class } => policy.class = class,
    }
    directory.policy = (policy != DirectoryPolicy::default()).then_some(policy);
    directory.ctime = txn.now;
    txn.put_directory(inode, directory);
    match (before, directory.policy) {
        (None, Some(_)) => txn.system.policies = Some(txn.system.policies.unwrap_or(0) + 1),
        (Some(_), None) => count_one_less(txn),
        (None, None) | (Some(_), Some(_)) => {}
    }
}

/// Removes the rows and counts that belong to the settings of a directory which is being removed.
pub(crate) fn forget<V: View>(txn: &mut Transaction<'_, V>, inode: InodeId, directory: &DirectoryRow) {
    if directory.ttl_nanos.is_some() {
        txn.remove(key::ttl_directory(inode));
    }
    if directory.policy.is_some() {
        count_one_less(txn);
    }
    if directory.protection().allows_snapshots {
        txn.remove(key::snapshot_settings(inode));
    }
}

fn count_one_less<V: View>(txn: &mut Transaction<'_, V>) {
    let left = txn.system.policies.and_then(|count| count.checked_sub(1)).expect("this one was counted");
    txn.system.policies = (left > 0).then_some(left);
}

/// Gives a directory a time to live, or takes it away.
pub(crate) fn set_ttl<V: View>(
    txn: &mut Transaction<'_, V>,
    inode: InodeId,
    directory: &mut DirectoryRow,
    ttl_nanos: Option<u64>,
) {
    directory.ttl_nanos = ttl_nanos;
    directory.ctime = txn.now;
    txn.put_directory(inode, directory);
    match ttl_nanos {
        Some(_) => txn.mark(key::ttl_directory(inode)),
        None => txn.remove(key::ttl_directory(inode)),
    }
}
