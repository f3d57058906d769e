//! Enforces the quotas of directories against their exact usage.
//!
//! A command is refused if it increases a counter and leaves it above the limit. Removals and moves within the
//! directory therefore succeed even if the quota is already exceeded.

use types::InodeId;

use crate::model::{Error, Outcome, QuotaKind, Rows, View};
use crate::rules::transaction::Transaction;
use crate::rules::{resolve, standby};

/// Fails if the command has increased usage beyond a quota (invariant 10). Only the net change counts, so a move does
/// not affect a common ancestor.
pub(crate) fn check_all(txn: &Transaction<'_>) -> Outcome<()> {
    txn.watched_quotas()
        .try_for_each(|(directory, transferred)| check_directory(txn.rows.base(), &txn.rows, directory, transferred))
}

/// Fails if the change from `before` to `after` violates the quota of `directory`. `files` and `raw_bytes` are the
/// usage that was transferred from removed hard links, which is exempt.
fn check_directory(
    before: &dyn View,
    after: &dyn View,
    directory: InodeId,
    (files, raw_bytes): (i64, i64),
) -> Outcome<()> {
    let Some(row) = after.directory(directory)? else { return Ok(()) };
    let Some(quota) = row.quota else { return Ok(()) };
    let mut old_usage = before.directory(directory)?.map(|row| row.usage).unwrap_or_default();
    old_usage.files = old_usage.files.saturating_add_signed(files.max(0));
    old_usage.raw_bytes = old_usage.raw_bytes.saturating_add_signed(raw_bytes.max(0));
    for (kind, limit) in [(QuotaKind::RawBytes, quota.raw_bytes), (QuotaKind::Inodes, quota.inodes)] {
        let used_before = kind.used(&old_usage);
        let needed = kind.used(&row.usage);
        if let Some(limit) = limit
            && needed > limit
            && needed > used_before
            && !standby::suspends_quota(after, directory)?
        {
            let place = resolve::path_of(after, directory)?;
            return Err(Error::QuotaExceeded { place, counted: kind, limit, needed }.into());
        }
    }
    Ok(())
}

/// Fails unless the quotas at and above a directory have room for `raw_bytes` more bytes.
pub(crate) fn check_room(view: &dyn View, directory: InodeId, raw_bytes: u64) -> Outcome<()> {
    let mut current = directory;
    while let Some(row) = view.directory(current)? {
        let needed = row.usage.raw_bytes.saturating_add(raw_bytes);
        if let Some(limit) = row.quota.and_then(|quota| quota.raw_bytes).filter(|limit| needed > *limit)
            && !standby::suspends_quota(view, current)?
        {
            let place = resolve::path_of(view, current)?;
            let counted = QuotaKind::RawBytes;
            return Err(Error::QuotaExceeded { place, counted, limit, needed }.into());
        }
        current = row.parent;
    }
    Ok(())
}
