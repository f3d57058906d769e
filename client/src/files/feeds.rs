//! Manages and reads the change feeds of directories.

use std::time::Duration;

use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::read_events::Start;
use proto::v1::reply::Result as Reply;
use types::feed::FeedStart;
use types::{ByteSize, Code};

use crate::client::Client;
use crate::metadata::{Metadata, Scope};
use crate::model::error::{Error, Fault, protocol_fault};
use crate::model::feed::{ChangeFeed, EventPage, FeedRetention};
use crate::model::place::Place;
use crate::model::wire;

/// The cluster level that introduces change feeds.
const FEED_LEVEL: u32 = 4;
/// The longest wait of one request. The connection takes a second of silence for a failure of the namenode.
const MAX_WAIT: Duration = Duration::from_millis(500);

impl Client {
    /// Starts to record the changes below a directory, or changes the retention of its feed. Requires the owner.
    ///
    /// # Errors
    ///
    /// - [`Code::InvalidArgument`] if the retention is too short, or the user or the cluster has too many feeds.
    /// - [`Code::NotSupported`] below cluster level 4.
    pub async fn enable_feed(&self, place: impl Into<Place>, retention: FeedRetention) -> Result<(), Error> {
        let place = &place.into();
        let op = Op::EnableFeed(v1::EnableFeed {
            place: Some(wire::place(place)),
            max_age_nanos: retention.max_age.map(|age| u64::try_from(age.as_nanos()).unwrap_or(u64::MAX)),
            max_bytes: retention.max_bytes.map(ByteSize::get),
        });
        self.call_feeds(op, Scope::Update)
            .await
            .map(drop)
            .map_err(|fault| Error::new("enable the feed of", place, fault))
    }

    /// Ends the feed of a directory and deletes its events. Requires the owner, or the superuser if that user has enabled it.
    pub async fn disable_feed(&self, place: impl Into<Place>) -> Result<(), Error> {
        let place = &place.into();
        let op = Op::DisableFeed(v1::DisableFeed { place: Some(wire::place(place)) });
        self.call_feeds(op, Scope::Update)
            .await
            .map(drop)
            .map_err(|fault| Error::new("disable the feed of", place, fault))
    }

    /// Returns the feeds of the user's own directories, or all feeds for the superuser.
    pub async fn feeds(&self) -> Result<Vec<ChangeFeed>, Error> {
        self.fetch_feeds().await.map_err(|fault| Error::new("list", "change feeds", fault))
    }

    /// Returns one page of the events below a directory. [`Self::events`] returns them as a stream.
    ///
    /// If `start` is a cursor at the end of the feed, the call waits for an event: at most for `wait`, and at most half a second.
    ///
    /// # Errors
    ///
    /// - [`Reason::NoFeed`](types::Reason::NoFeed) if neither the directory nor one above it has a feed.
    /// - [`Reason::CursorExpired`](types::Reason::CursorExpired) if the feed does not have all events since `start`.
    pub async fn read_events(
        &self,
        place: impl Into<Place>,
        start: FeedStart,
        wait: Duration,
    ) -> Result<EventPage, Error> {
        let place = &place.into();
        let start = match start {
            FeedStart::Now => None,
            FeedStart::Oldest => Some(Start::Oldest(true)),
            FeedStart::Snapshot(name) => Some(Start::Snapshot(name)),
            FeedStart::Cursor(cursor) => Some(Start::Cursor(cursor.into())),
        };
        let op = Op::ReadEvents(v1::ReadEvents {
            place: Some(wire::place(place)),
            start,
            wait_ms: self.event_wait_ms(wait),
        });
        let page = self.call_feeds(op, Scope::Read).await.and_then(|reply| match reply {
            Reply::EventPage(page) => EventPage::from_wire(page),
            other => Err(Metadata::unexpected(&other)),
        });
        page.map_err(|fault| Error::new("watch", place, fault))
    }

    async fn fetch_feeds(&self) -> Result<Vec<ChangeFeed>, Fault> {
        let mut feeds = Vec::new();
        let mut next = self.supports_feeds().await.then_some(0);
        while let Some(after) = next {
            let page = match self.call_feeds(Op::ListFeeds(v1::ListFeeds { after }), Scope::Read).await? {
                Reply::FeedPage(page) => page,
                other => return Err(Metadata::unexpected(&other)),
            };
            if page.next.is_some_and(|next| next <= after) {
                return Err(protocol_fault("the pagination of change feeds does not advance"));
            }
            feeds.extend(page.feeds.iter().map(ChangeFeed::from_wire));
            next = page.next;
        }
        Ok(feeds)
    }

    pub(crate) fn event_wait_ms(&self, wait: Duration) -> u32 {
        wait.min(MAX_WAIT).min(self.0.metadata.op_timeout() / 4).as_millis() as u32
    }

    pub(crate) async fn supports_feeds(&self) -> bool {
        self.0.metadata.has_level(FEED_LEVEL).await
    }

    pub(crate) async fn call_feeds(&self, op: Op, scope: Scope) -> Result<Reply, Fault> {
        if !self.supports_feeds().await {
            return Err(Fault::refused(
                Code::NotSupported,
                "notifications and change feeds need cluster level 4; see `ashlar admin upgrade`",
            ));
        }
        Ok(self.0.metadata.call(op, scope).await?.0)
    }
}
