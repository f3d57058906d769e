use std::time::Duration;

use namespace::audit::AuditedOperation;
use namespace::command::PathRef;
use namespace::view::View;
use namespace::{QueryError, feed};
use proto::v1::read_events::Start;
use proto::{WireError, v1};
use types::MAX_NAME;
use types::feed::{FeedCursor, FeedStart};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;
use crate::wire::fields::{invalid_field, place};

/// Returns the next events below a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReadEvents {
    place: PathRef,
    start: FeedStart,
    wait: Duration,
}

impl ReadEvents {
    /// Returns the cursor at which the query waits for an event before it runs, and the longest wait.
    pub(crate) fn awaited_event(&self) -> Option<(FeedCursor, Duration)> {
        match self.start {
            FeedStart::Cursor(cursor) if !self.wait.is_zero() => Some((cursor, self.wait)),
            _ => None,
        }
    }
}

impl TryFrom<v1::ReadEvents> for ReadEvents {
    type Error = WireError;

    fn try_from(message: v1::ReadEvents) -> Result<Self, WireError> {
        let start = match message.start {
            None | Some(Start::Oldest(false)) => FeedStart::Now,
            Some(Start::Oldest(true)) => FeedStart::Oldest,
            Some(Start::Cursor(cursor)) => FeedStart::Cursor(cursor.try_into()?),
            Some(Start::Snapshot(name)) if name.len() <= MAX_NAME => FeedStart::Snapshot(name),
            Some(Start::Snapshot(_)) => return Err(invalid_field("ReadEvents.snapshot", "is too long")),
        };
        let wait = wire::feeds::wait(message.wait_ms);
        Ok(Self { place: place(message.place, "ReadEvents.place")?, start, wait })
    }
}

impl QueryHandler for ReadEvents {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("ReadEvents").on(&self.place)
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        // A new reader must find a directory whose creation is deferred. One that follows must not recall the delegations of writers.
        let state: &dyn View = if matches!(self.start, FeedStart::Cursor(_)) { ctx.committed } else { ctx.state };
        let events = feed::read_events(state, ctx.caller, &self.place, &self.start)?;
        Ok(ReplyResult::EventPage(wire::feeds::event_page(events)))
    }
}
