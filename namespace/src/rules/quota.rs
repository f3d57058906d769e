//! Bounds on what lies below a directory, held against the exact sums that it keeps.
//!
//! A command is refused when a sum is over its bound afterwards and has grown. One that takes something away succeeds even
//! where the bound was set lower than what was there, and so does a move inside the directory.

use types::InodeId;

use crate::model::{Error, Outcome, QuotaKind, Rows, View};
use crate::rules::transaction::Transaction;
use crate::rules::{resolve, standby};

/// Refuses a command that made something grow beyond its quota (invariant 10). Only the end counts: what a command takes from
/// one place to put it into another is no growth of what holds both.
pub(crate) fn check_all<V: View>(txn: &Transaction<'_, V>) -> Outcome<()> {
    txn.watched_quotas()
        .try_for_each(|(directory, handed_over)| check(txn.rows.base(), &txn.rows, directory, handed_over))
}

/// Refuses a command that takes the state from `before` to `after`, if that breaks the quota of `directory`.
/// `handed_over` are the files and raw bytes that count there now although nobody added them.
fn check(before: &impl View, after: &impl View, directory: InodeId, (files, raw_bytes): (i64, i64)) -> Outcome<()> {
    let Some(row) = after.directory(directory)? else { return Ok(()) };
    let Some(quota) = row.quota else { return Ok(()) };
    let mut old = before.directory(directory)?.map(|row| row.usage).unwrap_or_default();
    old.files = old.files.saturating_add_signed(files.max(0));
    old.raw_bytes = old.raw_bytes.saturating_add_signed(raw_bytes.max(0));
    for (counted, limit) in [(QuotaKind::RawBytes, quota.raw_bytes), (QuotaKind::Inodes, quota.inodes)] {
        let had = counted.of(&old);
        let needed = counted.of(&row.usage);
        if let Some(limit) = limit
            && needed > limit
            && needed > had
            && !standby::suspends_quota(after, directory)?
        {
            let place = resolve::path_of(after, directory)?;
            return Err(Error::QuotaExceeded { place, counted, limit, needed }.into());
        }
    }
    Ok(())
}

/// Refuses unless the quotas at and above a directory have room for so many more raw bytes.
pub(crate) fn check_room(view: &impl View, directory: InodeId, raw_bytes: u64) -> Outcome<()> {
    let mut at = directory;
    while let Some(row) = view.directory(at)? {
        let needed = row.usage.raw_bytes.saturating_add(raw_bytes);
        if let Some(limit) = row.quota.and_then(|quota| quota.raw_bytes).filter(|limit| needed > *limit)
            && !standby::suspends_quota(view, at)?
        {
            let place = resolve::path_of(view, at)?;
            let counted = QuotaKind::RawBytes;
            return Err(Error::QuotaExceeded { place, counted, limit, needed }.into());
        }
        at = row.parent;
    }
    Ok(())
}
