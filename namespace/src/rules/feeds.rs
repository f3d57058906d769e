//! Change feeds: the sequences of events that directories keep. Module `events` derives the events.
//!
//! 1. A feed stores exactly the events from `first` to `next`, so a cursor in this range misses none.
//! 2. A sequence number of a feed is never reused, not even after a restore.
//! 3. Readers leave no state. Retention alone decides when an event is deleted.

pub(crate) mod retention;

use types::InodeId;

use crate::model::feed::{EventRow, FeedRow};
use crate::model::{InodeRow, Outcome, PathRef, Row, Rows, View, ViewError, codec, key, path};
use crate::rules::transaction::Transaction;

/// The number of events in one read.
const SCAN_PAGE: u64 = if cfg!(test) { 2 } else { 128 };

/// A feed at or above a directory.
pub(crate) struct CoveringFeed {
    pub(crate) row: FeedRow,
    /// The path of that directory in the feed.
    pub(crate) prefix: Vec<u8>,
}

/// Returns the feeds that record the changes in a directory, the nearest first.
pub(crate) fn covering(view: &impl View, directory: InodeId) -> Result<Vec<CoveringFeed>, ViewError> {
    let mut feeds = Vec::new();
    if view.system()?.is_none_or(|system| system.feeds.is_none()) {
        return Ok(feeds);
    }
    let mut names: Vec<Vec<u8>> = Vec::new();
    let mut current = directory;
    while let Some(row) = view.directory(current)? {
        if row.has_feed.is_some() {
            let prefix = names.iter().rev().flat_map(|name| [b"/", &name[..]].concat()).collect();
            feeds.push(CoveringFeed { row: view.require(&key::feed(current))?, prefix });
        }
        names.push(row.name);
        current = row.parent;
    }
    Ok(feeds)
}

/// Returns the feed of a directory, if it has one. Fails unless the caller may enable, change and disable it.
pub(crate) fn changeable<V: View>(
    txn: &Transaction<'_, V>,
    directory: &InodeRow,
    place: &PathRef,
) -> Outcome<Option<FeedRow>> {
    txn.caller.check_owner(directory, || path::show(place))?;
    let feed: Option<FeedRow> = txn.rows.row(&key::feed(directory.inode))?;
    if feed.as_ref().is_some_and(|feed| feed.creator.is_none()) {
        txn.caller.check_superuser(|| format!("the change feed of {}", path::show(place)))?;
    }
    Ok(feed)
}

/// Returns all feeds with their directories, in the order of the inodes.
pub(crate) fn all(view: &impl View) -> Result<Vec<(InodeId, FeedRow)>, ViewError> {
    let rows = view.page(&key::feeds(), usize::MAX)?;
    rows.iter().map(|(key, value)| Ok((key::feed_directory_of(key)?, codec::decode(key, value)?))).collect()
}

/// Returns the next few events of a feed from the number `from` on. The result is empty only at the end of the feed.
pub(crate) fn scan(view: &impl View, feed: &FeedRow, from: u64) -> Result<Vec<Row>, ViewError> {
    let count = SCAN_PAGE.min(feed.next - from);
    let range = key::events(feed.id, from..from + count);
    let rows = view.page(&range, count as usize)?;
    if rows.len() as u64 != count {
        return Err(ViewError::Row { key: key::show(&range.from), reason: "the feed has a gap".to_owned() });
    }
    Ok(rows)
}

pub(crate) fn oldest_event(view: &impl View, feed: &FeedRow) -> Result<Option<EventRow>, ViewError> {
    (feed.first < feed.next).then(|| view.require(&key::event(feed.id, feed.first))).transpose()
}

/// Adds an event to the feed of a directory, unless the same command has removed that directory.
pub(crate) fn append<V: View>(
    txn: &mut Transaction<'_, V>,
    directory: InodeId,
    event: &EventRow,
) -> Result<(), ViewError> {
    let feed_key = key::feed(directory);
    let Some(mut feed) = txn.rows.row::<FeedRow>(&feed_key)? else { return Ok(()) };
    let event_key = key::event(feed.id, feed.next);
    let value = codec::encode(event);
    feed.next += 1;
    feed.bytes += (event_key.len() + value.len()) as u64;
    txn.rows.put(event_key, value);
    txn.put(feed_key, &feed);
    Ok(())
}

/// Ends the feed of a directory in constant time, and leaves its events to [`retention`].
pub(crate) fn end<V: View>(txn: &mut Transaction<'_, V>, directory: InodeId) -> Result<(), ViewError> {
    let feed: FeedRow = txn.rows.require(&key::feed(directory))?;
    txn.remove(key::feed(directory));
    txn.put(key::retired_feed(feed.id, feed.next), &feed);
    txn.system.feeds = txn.system.feeds.map(|count| count - 1).filter(|count| *count > 0);
    Ok(())
}
