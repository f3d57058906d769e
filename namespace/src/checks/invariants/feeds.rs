//! Checks the rows of change feeds.

use types::InodeId;

use super::decoded_rows::DecodedRows;
use crate::model::feed::FeedRow;
use crate::model::{MemoryView, Rows, SystemRow, codec, key};
use crate::rules::events::transfers;
use crate::rules::{feeds, open_for_writing};

pub(super) fn check(state: &MemoryView, rows: &DecodedRows, system: &SystemRow) {
    let read = |range| state.page(&range, usize::MAX).expect("in-memory reads cannot fail");
    let live = feeds::all(state).expect("valid feeds");
    assert_eq!(system.feeds, (!live.is_empty()).then_some(live.len() as u32));
    let marked = rows.directories.iter().filter(|(_, row)| row.has_feed.is_some()).map(|(inode, _)| inode);
    let existing = live.iter().map(|(directory, _)| directory).filter(|inode| rows.directories.contains_key(inode));
    assert!(marked.eq(existing), "the feeds differ from the marked directories");
    check_subscriptions(state, rows, &live);
    check_owed_events(state, system);
    let mut owned_events = 0;
    for (key, value) in read(key::feeds()).into_iter().chain(read(key::retired_feeds())) {
        let feed: FeedRow = codec::decode(&key, &value).expect("a valid feed");
        let events = read(key::events(feed.id, feed.first..feed.next));
        let bytes: usize = events.iter().map(|(key, value)| key.len() + value.len()).sum();
        assert_eq!((events.len() as u64, bytes as u64), (feed.next - feed.first, feed.bytes), "{}", feed.id);
        owned_events += events.len();
    }
    let stored_events = state.rows().keys().filter(|key| key.starts_with(key::EVENT_PREFIX)).count();
    assert_eq!(stored_events, owned_events, "events have leaked");
}

fn check_owed_events(state: &MemoryView, system: &SystemRow) {
    let read = |range| state.page(&range, usize::MAX).expect("in-memory reads cannot fail");
    let marks = read(key::all_unreported());
    assert_eq!(system.unreported_files, (!marks.is_empty()).then_some(marks.len() as u64));
    for (key, _) in marks {
        let file = key::feed_inode_of(&key).expect("a valid key");
        let writer = open_for_writing::session_without_lease(state, file).expect("valid handles");
        assert!(writer.is_some(), "the mark of {file} has leaked");
    }
    let transfers = transfers::all(state).expect("valid transfers");
    assert_eq!(system.transfers, (!transfers.is_empty()).then_some(transfers.len() as u32));
    let owned_paths: usize = transfers.iter().map(|(directory, _)| read(key::touched_by(*directory)).len()).sum();
    assert_eq!(
        state.rows().keys().filter(|key| key.starts_with(b"!p")).count(),
        owned_paths,
        "touched paths have leaked"
    );
}

fn check_subscriptions(state: &MemoryView, rows: &DecodedRows, live: &[(InodeId, FeedRow)]) {
    let subscriptions = feeds::subscriptions::all(state).expect("valid subscriptions");
    for row in &subscriptions {
        let (_, feed) = live.iter().find(|(directory, _)| *directory == row.directory).expect("its feed exists");
        assert!([feed.first, row.next, row.end_in(feed), feed.next].is_sorted(), "{row:?} is outside {feed:?}");
        assert!(
            row.end.map_or(rows.directories.contains_key(&row.directory), |end| row.next < end),
            "{row:?} has leaked"
        );
        assert!(state.rows().contains_key(&key::target(&row.target)), "{row:?} has no target");
    }
    let selections = state.rows().keys().filter(|key| key.starts_with(b"!n")).cloned();
    assert!(selections.eq(subscriptions.iter().map(|row| key::selection(row.id))), "the selections differ");
    for (directory, feed) in live {
        let is_enabled = feed.is_private.is_none() && rows.directories.contains_key(directory);
        assert!(is_enabled || subscriptions.iter().any(|row| row.directory == *directory), "{feed:?} has leaked");
    }
}
