//! Maintains the usage that every directory stores for its subtree (invariant 3).

use std::collections::BTreeMap;

use types::InodeId;

use crate::model::{
    AncestryProperty, DirectoryRow, InodeBody, Rows, UsageChange, View, ViewError, holds_for_ancestry, key,
};
use crate::rules::transaction::Transaction;

/// A change of one directory's own entries.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EntryCountChange {
    /// Whether to update the times of the directory. Not set if only something deeper in the subtree changed.
    updates_times: bool,
    count: i64,
    subdirectories: i64,
}

impl EntryCountChange {
    pub(crate) const SAME: Self = Self { updates_times: false, count: 0, subdirectories: 0 };
    /// An entry was replaced or renamed, so only the times change.
    pub(crate) const TOUCHED: Self = Self { updates_times: true, ..Self::SAME };

    pub(crate) fn added(body: &InodeBody) -> Self {
        Self { updates_times: true, count: 1, subdirectories: i64::from(*body == InodeBody::Directory) }
    }

    pub(crate) fn removed(body: &InodeBody) -> Self {
        Self { updates_times: true, count: -1, subdirectories: -i64::from(*body == InodeBody::Directory) }
    }

    pub(crate) fn exchanged(old: &InodeBody, new: &InodeBody) -> Self {
        let old = Self::removed(old);
        let new = Self::added(new);
        Self { updates_times: true, count: 0, subdirectories: old.subdirectories + new.subdirectories }
    }
}

/// Applies a change inside `directory` to its usage and the usage of all its ancestors. In a removed subtree, it stops
/// at the top of that subtree.
pub(crate) fn account(
    txn: &mut Transaction<'_>,
    directory: InodeId,
    entries: EntryCountChange,
    delta: UsageChange,
) -> Result<(), ViewError> {
    if !entries.updates_times && delta.is_zero() {
        return Ok(());
    }
    let Some(row) = txn.rows.directory(directory)? else { return Ok(()) };
    let mut current = update_directory(txn, directory, row, entries, delta)?;
    if delta.is_zero() {
        return Ok(());
    }
    if let Some(unsettled) = &mut txn.unsettled
        && is_without_quota(txn.rows.base(), directory)?
    {
        unsettled.push((current, delta));
        return Ok(());
    }
    while current != InodeId::NONE
        && let Some(row) = txn.rows.directory(current)?
    {
        current = update_directory(txn, current, row, EntryCountChange::SAME, delta)?;
    }
    Ok(())
}

/// Returns whether a directory exists, and has no quota at or above it.
fn is_without_quota(view: &dyn View, directory: InodeId) -> Result<bool, ViewError> {
    let parent = |current| Ok(view.directory(current)?.filter(|row| row.quota.is_none()).map(|row| row.parent));
    holds_for_ancestry(view.ancestry(), || AncestryProperty::WithoutQuota, directory, parent)
}

/// Applies each change to its directory and to all above, and writes each of these rows once.
///
/// A change of a directory that no longer exists is dropped: the removal of that directory subtracted sums that lacked it.
pub(crate) fn settle(
    txn: &mut Transaction<'_>,
    pending_changes: impl IntoIterator<Item = (InodeId, UsageChange)>,
) -> Result<(), ViewError> {
    let mut totals: BTreeMap<InodeId, UsageChange> = BTreeMap::new();
    let mut parents_first = Vec::new();
    for (directory, delta) in pending_changes {
        let chain_start = parents_first.len();
        let mut current = directory;
        while !totals.contains_key(&current)
            && let Some(row) = txn.rows.directory(current)?
        {
            totals.insert(current, UsageChange::default());
            parents_first.push((std::mem::replace(&mut current, row.parent), row));
        }
        parents_first[chain_start..].reverse();
        totals.entry(directory).and_modify(|total| *total = total.plus(delta));
    }
    for (directory, row) in parents_first.into_iter().rev() {
        let delta = totals[&directory];
        let parent = update_directory(txn, directory, row, EntryCountChange::SAME, delta)?;
        totals.entry(parent).and_modify(|total| *total = total.plus(delta));
    }
    Ok(())
}

/// Updates the usage of one directory, and returns its parent.
fn update_directory(
    txn: &mut Transaction<'_>,
    directory: InodeId,
    mut row: DirectoryRow,
    entries: EntryCountChange,
    delta: UsageChange,
) -> Result<InodeId, ViewError> {
    if entries.updates_times {
        row.mtime = txn.now;
        row.ctime = txn.now;
    }
    // A placeholder for old rows that have no subdirectory count.
    let mut placeholder = u64::from(u32::MAX);
    let mut protection = row.protection();
    let usage = &mut row.usage;
    let sums = [
        (row.subdirectories.as_mut().unwrap_or(&mut placeholder), entries.subdirectories),
        (&mut usage.entries, entries.count),
        (&mut usage.files, delta.files),
        (&mut usage.directories, delta.directories),
        (&mut usage.bytes, delta.bytes),
        (&mut usage.raw_bytes, delta.raw_bytes),
        (&mut protection.guarded, delta.guarded),
    ];
    for (sum, change) in sums {
        let new_sum = sum.checked_add_signed(change).filter(|sum| i64::try_from(*sum).is_ok());
        *sum = new_sum.ok_or_else(|| ViewError::Row {
            key: key::show(&key::directory(directory)),
            reason: format!("its sum {sum} cannot change by {change}"),
        })?;
    }
    row.set_protection(protection);
    if row.quota.is_some() {
        txn.watch_quota(directory);
    }
    txn.put_directory(directory, &row);
    Ok(row.parent)
}

/// Applies a usage change that leaves the entries of `directory` unchanged, such as a new file length or replication
/// factor.
pub(crate) fn account_change(
    txn: &mut Transaction<'_>,
    directory: InodeId,
    delta: UsageChange,
) -> Result<(), ViewError> {
    account(txn, directory, EntryCountChange::SAME, delta)
}

/// Adjusts the count of protected directories after a directory has gained or lost its snapshots or versioning.
pub(crate) fn account_guarded(txn: &mut Transaction<'_>, directory: InodeId, guarded: i64) -> Result<(), ViewError> {
    account_change(txn, directory, UsageChange { guarded, ..UsageChange::default() })
}

/// Adds usage to `to` after a file's counting directory has changed from `from`, and exempts it from quotas. The caller
/// subtracts it from `from`, as for any removed name.
pub(crate) fn transfer_usage(
    txn: &mut Transaction<'_>,
    from: InodeId,
    to: InodeId,
    delta: UsageChange,
) -> Result<(), ViewError> {
    account(txn, to, EntryCountChange::SAME, delta)?;
    for (directory, delta) in [(from, delta.negated()), (to, delta)] {
        let mut current = directory;
        while let Some(row) = txn.rows.directory(current)? {
            if row.quota.is_some() {
                txn.record_transferred_usage(current, delta.files, delta.raw_bytes);
            }
            current = row.parent;
        }
    }
    Ok(())
}
