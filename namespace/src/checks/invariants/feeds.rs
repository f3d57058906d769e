//! Checks the rows of change feeds.

use super::decoded_rows::DecodedRows;
use crate::model::feed::FeedRow;
use crate::model::{MemoryView, Rows, SystemRow, codec, key};
use crate::rules::feeds;

pub(super) fn check(state: &MemoryView, rows: &DecodedRows, system: &SystemRow) {
    let read = |range| state.page(&range, usize::MAX).expect("in-memory reads cannot fail");
    let live = feeds::all(state).expect("valid feeds");
    assert_eq!(system.feeds, (!live.is_empty()).then_some(live.len() as u32));
    let marked = rows.directories.iter().filter(|(_, row)| row.has_feed.is_some()).map(|(inode, _)| inode);
    assert!(marked.eq(live.iter().map(|(directory, _)| directory)), "the feeds differ from the marked directories");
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
