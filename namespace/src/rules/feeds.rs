//! Change feeds: the sequences of events that directories keep. Module `events` derives the events.
//!
//! 1. A feed stores exactly the events from `first` to `next`, so a cursor in this range misses none.
//! 2. A sequence number of a feed is never reused, not even after a restore.
//! 3. No reader keeps an event beyond the retention. Only subscriptions have a stored cursor.
//! 4. The stamps of a feed ascend, and follow the clock. They therefore also order the feeds that a bucket's name has had.

pub(crate) mod retention;
pub(crate) mod subscriptions;

use std::ops::{ControlFlow, Range};
use std::time::Duration;

use types::{ByteSize, FeedId, InodeId};

use crate::model::feed::{COMPLETE_EVENTS, EventRow, FeedRow};
use crate::model::limits::{MAX_EXAMINED_EVENTS, MAX_FEEDS};
use crate::model::{DirectoryRow, FeedError, InodeRow, Outcome, PathRef, Row, Rows, View, ViewError, codec, key, path};
use crate::rules::transaction::Transaction;

const DEFAULT_AGE_NANOS: u64 = Duration::from_secs(24 * 3600).as_nanos() as u64;
const DEFAULT_BYTES: ByteSize = ByteSize::gib(1);
/// The bytes of stored events after which a query ends. It keeps the reply well below the size of a message.
const MAX_EXAMINED_BYTES: usize = 512 << 10;
/// The number of events in one read.
const SCAN_PAGE: u64 = if cfg!(test) { 2 } else { 128 };

/// A feed at or above a directory.
pub(crate) struct CoveringFeed {
    pub(crate) row: FeedRow,
    /// The path of that directory in the feed.
    pub(crate) prefix: Vec<u8>,
}

/// Returns the enabled feeds that record the changes in a directory, the nearest first.
pub(crate) fn covering(view: &dyn View, directory: InodeId) -> Result<Vec<CoveringFeed>, ViewError> {
    let mut feeds = Vec::new();
    if view.system()?.is_none_or(|system| system.feeds.is_none()) {
        return Ok(feeds);
    }
    let mut names: Vec<Vec<u8>> = Vec::new();
    let mut current = directory;
    while let Some(row) = view.directory(current)? {
        if row.has_feed.is_some()
            && let Some(feed) = enabled(view, current)?
        {
            let prefix = names.iter().rev().flat_map(|name| [b"/", &name[..]].concat()).collect();
            feeds.push(CoveringFeed { row: feed, prefix });
        }
        names.push(row.name);
        current = row.parent;
    }
    Ok(feeds)
}

/// Returns the feed of a directory, unless it is private.
fn enabled(view: &dyn View, directory: InodeId) -> Result<Option<FeedRow>, ViewError> {
    Ok(view.row::<FeedRow>(&key::feed(directory))?.filter(|feed| feed.is_private.is_none()))
}

/// Returns the feed of a directory. If there is none, it starts a private one.
pub(crate) fn find_or_start(txn: &mut Transaction<'_>, directory: InodeId) -> Outcome<FeedRow> {
    if let Some(feed) = txn.rows.row(&key::feed(directory))? {
        return Ok(feed);
    }
    let count = txn.system.feeds.unwrap_or(0);
    if count >= MAX_FEEDS {
        return Err(FeedError::TooMany { limit: MAX_FEEDS }.into());
    }
    txn.system.feeds = Some(count + 1);
    let row: DirectoryRow = txn.rows.require(&key::directory(directory))?;
    txn.put_directory(directory, &DirectoryRow { has_feed: Some(true), ..row });
    // Clients of HDFS keep only the number. Starting at the time in microseconds puts it above all numbers of earlier feeds.
    let first = txn.stamp() / 1000;
    let feed = FeedRow {
        id: FeedId::new(txn.next_inode().get()),
        first,
        next: first,
        bytes: 0,
        max_age_nanos: DEFAULT_AGE_NANOS,
        max_bytes: DEFAULT_BYTES,
        creator: None,
        is_private: Some(true),
        stamp: None,
    };
    txn.put(key::feed(directory), &feed);
    Ok(feed)
}

/// Returns the enabled feed of a directory, if it has one. Fails unless the caller may enable, change and disable it.
pub(crate) fn changeable(txn: &Transaction<'_>, directory: &InodeRow, place: &PathRef) -> Outcome<Option<FeedRow>> {
    txn.caller.check_owner(directory, || path::show(place))?;
    let feed = enabled(&txn.rows, directory.inode)?;
    if feed.as_ref().is_some_and(|feed| feed.creator.is_none()) {
        txn.caller.check_superuser(|| format!("the change feed of {}", path::show(place)))?;
    }
    Ok(feed)
}

/// Returns all feeds with their directories, in the order of the inodes.
pub(crate) fn all(view: &dyn View) -> Result<Vec<(InodeId, FeedRow)>, ViewError> {
    let rows = view.page(&key::feeds(), usize::MAX)?;
    rows.iter().map(|(key, value)| Ok((key::feed_inode_of(key)?, codec::decode(key, value)?))).collect()
}

/// Returns the next few events of a feed from the number `from` on. The result is empty only at the end of the feed.
fn scan(view: &dyn View, feed: &FeedRow, from: u64) -> Result<Vec<Row>, ViewError> {
    let count = SCAN_PAGE.min(feed.next - from);
    let range = key::events(feed.id, from..from + count);
    let rows = view.page(&range, count as usize)?;
    if rows.len() as u64 != count {
        return Err(ViewError::Row { key: key::show(&range.from), reason: "the feed has a gap".to_owned() });
    }
    Ok(rows)
}

/// Visits as many events of a range as one query may examine, and returns the number of the next one.
pub(crate) fn examine(
    view: &dyn View,
    feed: &FeedRow,
    range: Range<u64>,
    mut visit: impl FnMut(u64, EventRow) -> Outcome<ControlFlow<()>>,
) -> Outcome<u64> {
    let end = range.end.min(range.start + MAX_EXAMINED_EVENTS as u64);
    let mut next = range.start;
    let mut bytes = 0;
    while next < end {
        for (key, value) in scan(view, feed, next)? {
            let flow = visit(next, codec::decode(&key, &value)?)?;
            next += 1;
            bytes += value.len();
            if flow.is_break() || next == end || bytes >= MAX_EXAMINED_BYTES {
                return Ok(next);
            }
        }
    }
    Ok(next)
}

pub(crate) fn oldest_event(view: &dyn View, feed: &FeedRow) -> Result<Option<EventRow>, ViewError> {
    (feed.first < feed.next).then(|| view.require(&key::event(feed.id, feed.first))).transpose()
}

/// Adds an event to the feed of a directory, unless the same command has removed that directory.
pub(crate) fn append(txn: &mut Transaction<'_>, directory: InodeId, mut event: EventRow) -> Result<(), ViewError> {
    let feed_key = key::feed(directory);
    let Some(mut feed) = txn.rows.row::<FeedRow>(&feed_key)? else { return Ok(()) };
    if txn.level() >= COMPLETE_EVENTS {
        // A deferred change is dated before its commit. Events of lower levels have their sequence number as their sequencer.
        let time = txn.system.stamp_at(txn.now.max(txn.system.time)) / 1000;
        feed.stamp = Some(time.max(feed.next).max(feed.stamp.map_or(0, |previous| previous + 1)));
        event.stamp = feed.stamp;
    }
    let event_key = key::event(feed.id, feed.next);
    let value = codec::encode(&event);
    feed.next += 1;
    feed.bytes += (event_key.len() + value.len()) as u64;
    txn.rows.put(event_key, value);
    txn.put(feed_key, &feed);
    Ok(())
}

/// Ends the feed of a directory for all readers except its subscriptions.
pub(crate) fn disable(txn: &mut Transaction<'_>, directory: InodeId) -> Result<(), ViewError> {
    let feed: FeedRow = txn.rows.require(&key::feed(directory))?;
    txn.put(key::feed(directory), &FeedRow { creator: None, is_private: Some(true), ..feed });
    end_if_unused(txn, directory)
}

/// Ends a private feed that has no subscriptions, and leaves its events to [`retention`].
fn end_if_unused(txn: &mut Transaction<'_>, directory: InodeId) -> Result<(), ViewError> {
    let feed: FeedRow = txn.rows.require(&key::feed(directory))?;
    if feed.is_private.is_none() || subscriptions::all(&txn.rows)?.iter().any(|row| row.directory == directory) {
        return Ok(());
    }
    if let Some(row) = txn.rows.directory(directory)? {
        txn.put_directory(directory, &DirectoryRow { has_feed: None, ..row });
    }
    txn.remove(key::feed(directory));
    txn.put(key::retired_feed(feed.id, feed.next), &feed);
    txn.system.feeds = txn.system.feeds.map(|count| count - 1).filter(|count| *count > 0);
    Ok(())
}
