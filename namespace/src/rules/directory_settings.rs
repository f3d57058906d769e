//! Changes the TTL and policy of a directory, and maintains their index and counter.

use encryption::KeyId;
use types::InodeId;

use crate::model::{DirectoryKeyMode, DirectoryPolicy, DirectoryRow, DirectorySetting, ViewError, key};
use crate::rules::feeds::{self, subscriptions};
use crate::rules::transaction::Transaction;

/// Changes one field of a directory's policy and stores the directory.
pub(crate) fn set_policy(
    txn: &mut Transaction<'_>,
    inode: InodeId,
    directory: &mut DirectoryRow,
    setting: DirectorySetting,
) {
    let mut policy = directory.policy.unwrap_or_default();
    match setting {
        DirectorySetting::Replication { count } => policy.replication = count,
        DirectorySetting::Spread { rule } => policy.spread = rule,
        DirectorySetting::Class { class } => policy.class = class,
    }
    store_policy(txn, inode, directory, policy);
}

/// Sets or clears the encryption key of a directory and stores the directory.
pub(crate) fn set_key(
    txn: &mut Transaction<'_>,
    inode: InodeId,
    directory: &mut DirectoryRow,
    setting: Option<(KeyId, DirectoryKeyMode)>,
) {
    let (key, mode) = setting.unzip();
    let [is_key_pinned, is_key_required] =
        [DirectoryKeyMode::Pinned, DirectoryKeyMode::Required].map(|flag| (mode == Some(flag)).then_some(true));
    let policy = DirectoryPolicy { key, is_key_pinned, is_key_required, ..directory.policy.unwrap_or_default() };
    store_policy(txn, inode, directory, policy);
    txn.system.has_required_keys = txn.system.has_required_keys.or(is_key_required);
    match key {
        Some(_) => txn.mark(key::encrypted_directory(inode)),
        None => txn.remove(key::encrypted_directory(inode)),
    }
}

fn store_policy(txn: &mut Transaction<'_>, inode: InodeId, directory: &mut DirectoryRow, policy: DirectoryPolicy) {
    let old_policy = directory.policy;
    directory.policy = (policy != DirectoryPolicy::default()).then_some(policy);
    directory.ctime = txn.now;
    txn.put_directory(inode, directory);
    match (old_policy, directory.policy) {
        (None, Some(_)) => txn.system.policies = Some(txn.system.policies.unwrap_or(0) + 1),
        (Some(_), None) => decrement_policy_count(txn),
        (None, None) | (Some(_), Some(_)) => {}
    }
}

/// Removes the rows and counts that belong to the settings of a directory which is being removed.
pub(crate) fn forget(txn: &mut Transaction<'_>, inode: InodeId, directory: &DirectoryRow) -> Result<(), ViewError> {
    if directory.ttl_nanos.is_some() {
        txn.remove(key::ttl_directory(inode));
    }
    if directory.policy.is_some() {
        decrement_policy_count(txn);
    }
    if directory.policy.is_some_and(|policy| policy.key.is_some()) {
        txn.remove(key::encrypted_directory(inode));
    }
    if directory.protection().allows_snapshots {
        txn.remove(key::snapshot_settings(inode));
    }
    if directory.has_feed.is_some() {
        feeds::disable(txn, inode)?;
        subscriptions::close(txn, |subscription| subscription.directory == inode)?;
    }
    Ok(())
}

fn decrement_policy_count(txn: &mut Transaction<'_>) {
    let remaining =
        txn.system.policies.and_then(|count| count.checked_sub(1)).expect("the policy count includes this directory");
    txn.system.policies = (remaining > 0).then_some(remaining);
}

/// Sets or clears the TTL of a directory and stores the directory.
pub(crate) fn set_ttl(txn: &mut Transaction<'_>, inode: InodeId, directory: &mut DirectoryRow, ttl_nanos: Option<u64>) {
    directory.ttl_nanos = ttl_nanos;
    directory.ctime = txn.now;
    txn.put_directory(inode, directory);
    match ttl_nanos {
        Some(_) => txn.mark(key::ttl_directory(inode)),
        None => txn.remove(key::ttl_directory(inode)),
    }
}
