use std::time::Duration;

use namespace::QueryError;
use namespace::audit::AuditedOperation;
use namespace::notification::{self, NotificationStart};
use proto::{WireError, v1};
use types::SubscriptionId;
use types::feed::FeedCursor;

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;

const MAX_NOTIFICATIONS: u32 = 1000;

/// Returns the next notifications of a subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReadNotifications {
    id: SubscriptionId,
    cursor: Option<FeedCursor>,
    start: NotificationStart,
    limit: u32,
    wait: Duration,
}

impl ReadNotifications {
    /// Returns the cursor at which the query waits for an event before it runs, and the longest wait.
    pub(crate) fn awaited_event(&self) -> Option<(FeedCursor, Duration)> {
        self.cursor.filter(|_| !self.wait.is_zero()).map(|cursor| (cursor, self.wait))
    }
}

impl TryFrom<v1::ReadNotifications> for ReadNotifications {
    type Error = WireError;

    fn try_from(message: v1::ReadNotifications) -> Result<Self, WireError> {
        let cursor = message.cursor.map(FeedCursor::try_from).transpose()?;
        let event = NotificationStart::Event(cursor.map_or(0, |cursor| cursor.next));
        Ok(Self {
            id: SubscriptionId::new(message.id),
            cursor,
            start: wire::notifications::position(message.start)?.map_or(event, NotificationStart::Record),
            limit: message.limit.clamp(1, MAX_NOTIFICATIONS),
            wait: wire::feeds::wait(message.wait_ms),
        })
    }
}

impl QueryHandler for ReadNotifications {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("ReadNotifications")
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let (start, limit) = (self.start.clone(), self.limit as usize);
        let events = notification::read_notifications(ctx.committed, ctx.caller, self.id, start, limit)?;
        Ok(ReplyResult::NotificationPage(wire::notifications::page(events)))
    }
}
