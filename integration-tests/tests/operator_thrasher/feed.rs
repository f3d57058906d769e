//! A reader of the root's change feed, which keeps one cursor through all episodes (check 13).

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use client::{Client, EventKind, FeedCursor, FeedEvent, FeedRetention, FeedStart, InodeId, Path, Reason};
use integration_tests::TestCluster;

type RootEntries = BTreeMap<Vec<u8>, InodeId>;

/// The entries of the root, as the events up to a cursor describe them.
pub(crate) struct RootFollower {
    cursor: FeedCursor,
    entries: RootEntries,
}

impl RootFollower {
    pub(crate) async fn start(cluster: &TestCluster) -> Result<Self> {
        let client = cluster.client().await?;
        client.enable_feed(Path::root(), FeedRetention::default()).await?;
        let follower = Self::from_listing(&client).await?;
        client.close().await?;
        Ok(follower)
    }

    /// Checks that the events since the last call have no gap, and lead to the present entries.
    pub(crate) async fn check_replay(&mut self, cluster: &TestCluster) -> Result<()> {
        let client = cluster.client().await?;
        let present = Self::from_listing(&client).await.context("check 13: the feed is readable")?;
        while self.cursor != present.cursor {
            let page = client.read_events(Path::root(), FeedStart::Cursor(self.cursor), Duration::ZERO).await;
            let events = page.context("check 13: a cursor stays valid")?.events;
            ensure!(self.cursor.next < present.cursor.next && !events.is_empty(), "check 13: events are missing");
            for event in events.into_iter().take_while(|event| event.cursor.next <= present.cursor.next) {
                self.apply(event)?;
            }
        }
        ensure!(
            self.entries == present.entries,
            "check 13: the feed leads to {:?} instead of {:?}",
            self.entries,
            present.entries
        );
        Ok(client.close().await?)
    }

    /// Checks that a restore has expired the cursor, and starts again from a listing.
    pub(crate) async fn check_expired(&mut self, cluster: &TestCluster) -> Result<()> {
        let client = cluster.client().await?;
        let page = client.read_events(Path::root(), FeedStart::Cursor(self.cursor), Duration::ZERO).await;
        let is_expired = page.as_ref().is_err_and(|error| error.reason() == Some(Reason::CursorExpired));
        ensure!(is_expired, "check 13: a cursor from before the restore returns {page:?}");
        let restarted = Self::from_listing(&client).await.context("check 13: the feed outlasts a restore")?;
        ensure!(restarted.cursor.next > self.cursor.next, "check 13: a restored feed reuses sequence numbers");
        *self = restarted;
        Ok(client.close().await?)
    }

    /// Lists the root at a known position. A mount may still be committing changes.
    async fn from_listing(client: &Client) -> Result<Self> {
        let head = || client.read_events(Path::root(), FeedStart::Now, Duration::ZERO);
        loop {
            let cursor = head().await?.end;
            let (page, has_more) = client.status_page(Path::root(), b"").await?;
            ensure!(!has_more, "the root has more than one page of entries");
            if head().await?.end == cursor {
                let entries = page.iter().map(|(name, entry)| (name.as_bytes().to_vec(), entry.attributes.inode));
                return Ok(Self { cursor, entries: entries.collect() });
            }
        }
    }

    fn apply(&mut self, event: FeedEvent) -> Result<()> {
        ensure!(event.cursor.next == self.cursor.next + 1, "check 13: {event:?} follows {}", self.cursor);
        self.cursor = event.cursor;
        if let Some(old_path) = &event.old_path {
            self.entries.remove(old_path);
        }
        let is_in_root = !event.path.is_empty() && !event.path.contains(&b'/');
        let is_consistent = !is_in_root
            || match event.kind {
                EventKind::Created | EventKind::Renamed => {
                    self.entries.insert(event.path.clone(), event.inode).is_some() == event.replaces
                }
                EventKind::Removed => self.entries.remove(&event.path) == Some(event.inode),
                EventKind::Written | EventKind::Attributes => self.entries.get(&event.path) == Some(&event.inode),
            };
        ensure!(is_consistent, "check 13: {event:?} contradicts the earlier events");
        Ok(())
    }
}
