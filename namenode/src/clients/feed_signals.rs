//! Wakes the readers that wait at the end of a change feed.

use namespace::feed;
use namespace::view::View;
use tokio::sync::Notify;
use types::FeedId;
use types::feed::FeedCursor;

/// The number of signals. Feeds share them, so that neither a feed nor an invented id needs memory.
const SIGNALS: usize = 251;

#[derive(Debug)]
pub(crate) struct FeedSignals([Notify; SIGNALS]);

impl FeedSignals {
    pub(crate) fn new() -> Self {
        Self(std::array::from_fn(|_| Notify::new()))
    }

    /// Announces that events of a feed have been stored.
    pub(crate) fn notify(&self, feed: FeedId) {
        self.signal(feed).notify_waiters();
    }

    /// Waits until the event that follows a cursor is stored, or the state cannot be read.
    pub(crate) async fn wait(&self, state: &impl View, cursor: FeedCursor) {
        loop {
            // Created before the lookup, so that it receives the signal of any event that the lookup misses.
            let notified = self.signal(cursor.feed).notified();
            if feed::has_event(state, &cursor) != Ok(false) {
                return;
            }
            notified.await;
        }
    }

    const fn signal(&self, feed: FeedId) -> &Notify {
        &self.0[(feed.get() % SIGNALS as u64) as usize]
    }
}
