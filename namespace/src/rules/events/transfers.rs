//! Hides the steps of a restore, a clone or a mirror round from subscriptions, and reports its result instead.
//!
//! 1. While a transfer runs, each path that its session changes in a subscribed bucket has a row with what was there at first.
//! 2. Afterwards each row yields the events that lead from that state to the present one.
//! 3. A directory has one transfer. A later one continues the rows that are left, so an undone transfer reports only what differs.

mod results;

use std::collections::BTreeSet;
use std::time::Duration;

use types::feed::{EventCause, EventKind};
use types::notification::STAGING_PREFIX;
use types::{InodeId, Timestamp};

use super::lineage::LineageCache;
use crate::model::feed::{EventPlace, EventRow, EventScope, FeedRow};
use crate::model::limits::{MAX_REPORTED_PATHS, MAX_TRANSFERS};
use crate::model::transfer::{TouchedRow, TransferBucket, TransferRow};
use crate::model::{InodeKind, NotificationError, Outcome, Rows, View, ViewError, codec, key};
use crate::rules::feeds::{self, subscriptions};
use crate::rules::resolve;
use crate::rules::transaction::Transaction;

/// The time by which a source may put the stamps of its copy ahead of the clock. A wrong clock must not spread further.
const MAX_LEAD: Duration = Duration::from_secs(24 * 3600);

/// Returns whether a path or a key is at or below a temporary name of a transfer.
pub(crate) fn is_staging(path: &[u8]) -> bool {
    path.split(|byte| *byte == b'/').any(|name| name.starts_with(STAGING_PREFIX.as_bytes()))
}

/// Returns all transfers, with their directories.
pub(crate) fn all(view: &dyn View) -> Result<Vec<(InodeId, TransferRow)>, ViewError> {
    let rows = view.page(&key::transfers(), usize::MAX)?;
    rows.iter().map(|(key, value)| Ok((key::feed_inode_of(key)?, codec::decode(key, value)?))).collect()
}

/// Returns a transfer whose result is to be reported, because it or its session has ended.
pub(crate) fn next_ended(view: &dyn View) -> Result<Option<(InodeId, TransferRow)>, ViewError> {
    for (directory, row) in all(view)? {
        let session = row.session.map(|session| view.session(session)).transpose()?.flatten();
        if session.is_none() {
            return Ok(Some((directory, row)));
        }
    }
    Ok(None)
}

/// Begins a transfer of the session. Later stamps of the buckets exceed `source_time`.
pub(crate) fn begin(txn: &mut Transaction<'_>, directory: InodeId, source_time: Option<Timestamp>) -> Outcome<()> {
    let session = Some(txn.require_session()?);
    let subscriptions = subscriptions::all(&txn.rows)?;
    let mut buckets = Vec::new();
    for bucket in subscriptions.iter().map(|row| row.directory).collect::<BTreeSet<_>>() {
        let Some(prefix) = overlap(&txn.rows, bucket, directory)? else { continue };
        // The owner of a directory has no say about the rest of its bucket.
        if let Some(time) = source_time.filter(|_| prefix.is_empty() || txn.caller.is_superuser()) {
            let feed: FeedRow = txn.rows.require(&key::feed(bucket))?;
            let floor = time.min(txn.now.saturating_add(MAX_LEAD)).nanos() / 1000;
            txn.put(key::feed(bucket), &FeedRow { stamp: feed.stamp.max(Some(floor)), ..feed });
        }
        if subscriptions.iter().any(|row| row.directory == bucket && row.is_dormant.is_none()) {
            buckets.push(TransferBucket { directory: bucket, prefix });
        }
    }
    if txn.rows.get(&key::transfer(directory))?.is_none() {
        let count = txn.system.transfers.unwrap_or(0);
        if buckets.is_empty() {
            return Ok(());
        }
        if count >= MAX_TRANSFERS {
            return Err(NotificationError::TooManyTransfers { limit: MAX_TRANSFERS }.into());
        }
        txn.system.transfers = Some(count + 1);
    }
    txn.put(key::transfer(directory), &TransferRow { session, is_complete: false, actor: txn.caller.uid(), buckets });
    Ok(())
}

/// Returns the path in a bucket at and below which it shares entries with a directory.
fn overlap(view: &dyn View, bucket: InodeId, directory: InodeId) -> Result<Option<Vec<u8>>, ViewError> {
    if resolve::is_within(view, bucket, directory)? {
        return Ok(Some(Vec::new()));
    }
    let (mut prefix, mut current) = (Vec::new(), directory);
    while current != bucket {
        let Some(row) = view.directory(current)? else { return Ok(None) };
        prefix = [b"/", &row.name[..], &prefix].concat();
        current = row.parent;
    }
    Ok(Some(prefix))
}

/// Ends the transfer of the session, if it has one. The leader reports what exceeds one command.
pub(crate) fn end(txn: &mut Transaction<'_>, directory: InodeId, is_complete: bool) -> Outcome<()> {
    let session = Some(txn.require_session()?);
    let row = txn.rows.row::<TransferRow>(&key::transfer(directory))?.filter(|row| row.session == session);
    let Some(row) = row.map(|row| TransferRow { session: None, is_complete, ..row }) else { return Ok(()) };
    txn.put(key::transfer(directory), &row);
    // The undo of a failed transfer usually follows at once, and continues its rows.
    if is_complete {
        report(txn, directory, &row)?;
    }
    Ok(())
}

/// Reports the next paths of an ended transfer, and removes it after the last one.
pub(crate) fn report(txn: &mut Transaction<'_>, directory: InodeId, row: &TransferRow) -> Result<(), ViewError> {
    let page = txn.rows.page(&key::touched_by(directory), MAX_REPORTED_PATHS)?;
    let cause = if row.is_complete { EventCause::Request } else { EventCause::WriterLost };
    let mut lineages = LineageCache::new(&txn.rows);
    let mut events = Vec::new();
    for (key, value) in &page {
        let (bucket, path) = key::touched_of(key)?;
        let present = results::state_at(&txn.rows, &mut lineages, bucket, path)?;
        for mut event in results::between(codec::decode(key, value)?, present, ((txn.now, row.actor), cause)) {
            results::name_delete_marker(&txn.rows, bucket, &mut event)?;
            events.push((bucket, event));
        }
    }
    events.into_iter().try_for_each(|(bucket, event)| feeds::append(txn, bucket, event))?;
    if page.len() < MAX_REPORTED_PATHS {
        txn.remove(key::transfer(directory));
        txn.system.transfers = txn.system.transfers.map(|count| count - 1).filter(|count| *count > 0);
    }
    page.into_iter().for_each(|(key, _)| txn.remove(key));
    Ok(())
}

/// Hides the events that are steps of a transfer from subscriptions, and notes their paths. Returns the events to store.
pub(super) fn withhold_steps(
    txn: &mut Transaction<'_>,
    mut events: Vec<(InodeId, EventRow)>,
) -> Result<Vec<(InodeId, EventRow)>, ViewError> {
    if txn.system.transfers.is_none() || events.is_empty() {
        return Ok(events);
    }
    for (directory, transfer) in all(&txn.rows)? {
        let is_own = transfer.session.is_some() && transfer.session == txn.session;
        for (bucket, mut event) in std::mem::take(&mut events) {
            if !concerns(&transfer, bucket, &event) {
                events.push((bucket, event));
            } else if is_own {
                places(&event).try_for_each(|place| touch(txn, (directory, bucket), place, &event))?;
                // An event that only subscriptions would see is not stored.
                if event.scope.replace(EventScope::Tree).is_none() {
                    events.push((bucket, event));
                }
            } else {
                places(&event).try_for_each(|place| forget(txn, (directory, bucket), place, &event))?;
                events.push((bucket, event));
            }
        }
    }
    Ok(events)
}

fn places(event: &EventRow) -> impl Iterator<Item = &EventPlace> {
    event.from.iter().chain(&event.to)
}

/// Returns whether subscriptions would see an event about an entry that the transfer can change.
fn concerns(transfer: &TransferRow, bucket: InodeId, event: &EventRow) -> bool {
    // Deleted versions and new markers are not entries, so their removal could not be derived later.
    let is_entry =
        event.scope.is_none() || event.scope == Some(EventScope::Object) && event.subject.kind == InodeKind::Directory;
    let contains = |part: &TransferBucket, place: &EventPlace| {
        place.path.strip_prefix(&part.prefix[..]).is_some_and(|rest| rest.first().is_none_or(|byte| *byte == b'/'))
    };
    is_entry
        && transfer
            .buckets
            .iter()
            .any(|part| part.directory == bucket && places(event).any(|place| contains(part, place)))
}

fn touch(
    txn: &mut Transaction<'_>,
    (directory, bucket): (InodeId, InodeId),
    place: &EventPlace,
    event: &EventRow,
) -> Result<(), ViewError> {
    if place.path.is_empty() || is_staging(&place.path) {
        return Ok(());
    }
    let key = key::touched(directory, bucket, &place.path);
    let has_moved_tree = event.subject.is_tree && event.kind != EventKind::Attributes;
    let before = match txn.rows.row::<TouchedRow>(&key)? {
        Some(row) if row.has_moved_tree || !has_moved_tree => return Ok(()),
        Some(row) => row.before,
        None => results::state_at(txn.rows.base(), &mut LineageCache::new(txn.rows.base()), bucket, &place.path)?,
    };
    txn.put(key, &TouchedRow { before, has_moved_tree });
    Ok(())
}

/// Forgets the first state of a file's path, because the event of another session reports a later one.
fn forget(
    txn: &mut Transaction<'_>,
    (directory, bucket): (InodeId, InodeId),
    place: &EventPlace,
    event: &EventRow,
) -> Result<(), ViewError> {
    if event.kind == EventKind::Attributes || event.subject.kind == InodeKind::Directory || event.subject.is_writing {
        return Ok(());
    }
    let key = key::touched(directory, bucket, &place.path);
    let had_no_directory =
        |row: TouchedRow| !row.has_moved_tree && row.before.is_none_or(|before| before.rights.is_none());
    if txn.rows.row(&key)?.is_some_and(had_no_directory) {
        txn.remove(key);
    }
    Ok(())
}
