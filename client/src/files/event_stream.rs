//! Follows a change feed as a stream of events.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::stream::{self, BoxStream, Stream, StreamExt as _};
use types::feed::{FeedCursor, FeedStart};

use crate::client::Client;
use crate::model::error::Error;
use crate::model::feed::{EventPage, FeedEvent};
use crate::model::place::Place;

/// The events below a directory, in the order of their commits. It waits for new events, and ends only after an error.
pub struct EventStream {
    pages: BoxStream<'static, Result<EventPage, Error>>,
    buffered: std::vec::IntoIter<FeedEvent>,
    /// The position after the buffered events.
    page_end: FeedCursor,
}

impl Client {
    /// Follows the changes below a directory. With [`FeedStart::Now`], the stream has every change after this call has returned.
    ///
    /// # Errors
    ///
    /// The call and the stream fail like [`Self::read_events`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: &client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// use client::{FeedStart, Path};
    /// use futures::TryStreamExt as _;
    ///
    /// let mut events = client.events(Path::parse(b"/incoming")?, FeedStart::Now).await?;
    /// while let Some(event) = events.try_next().await? {
    ///     println!("{} {}", event.kind.name(), event.path.escape_ascii());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn events(&self, place: impl Into<Place>, start: FeedStart) -> Result<EventStream, Error> {
        let place: Place = place.into();
        let first_page = self.read_events(place.clone(), start, Duration::ZERO).await?;
        Ok(EventStream::new(self.clone(), place, first_page))
    }
}

impl EventStream {
    fn new(client: Client, place: Place, first_page: EventPage) -> Self {
        let pages = stream::try_unfold((client, place, first_page.cursor), |(client, place, cursor)| async move {
            let page = client.read_events(place.clone(), FeedStart::Cursor(cursor), Duration::MAX).await?;
            let state = (client, place, page.cursor);
            Ok(Some((page, state)))
        });
        Self { pages: pages.boxed(), buffered: first_page.events.into_iter(), page_end: first_page.cursor }
    }

    /// Returns the position from which a new stream would yield the same events as this one.
    ///
    /// It also advances over the events of other directories. A reader that receives few events should save it periodically.
    pub fn cursor(&self) -> FeedCursor {
        let before = |event: &FeedEvent| FeedCursor { next: event.cursor.next - 1, ..event.cursor };
        self.buffered.as_slice().first().map_or(self.page_end, before)
    }
}

impl Stream for EventStream {
    type Item = Result<FeedEvent, Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(event) = self.buffered.next() {
                return Poll::Ready(Some(Ok(event)));
            }
            let Some(page) = ready!(self.pages.poll_next_unpin(cx)?) else { return Poll::Ready(None) };
            self.buffered = page.events.into_iter();
            self.page_end = page.cursor;
        }
    }
}

impl fmt::Debug for EventStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EventStream").field("cursor", &self.cursor()).finish_non_exhaustive()
    }
}
