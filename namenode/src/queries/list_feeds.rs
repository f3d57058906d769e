use namespace::audit::AuditedOperation;
use namespace::{QueryError, feed};
use proto::{WireError, v1};
use types::InodeId;

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;

const PAGE_SIZE: usize = 128;

/// Returns one page of the change feeds that the caller manages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListFeeds {
    after: InodeId,
}

impl TryFrom<v1::ListFeeds> for ListFeeds {
    type Error = WireError;

    fn try_from(message: v1::ListFeeds) -> Result<Self, WireError> {
        Ok(Self { after: InodeId::new(message.after) })
    }
}

impl QueryHandler for ListFeeds {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("ListFeeds")
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let feeds = feed::summaries(ctx.committed, ctx.caller, self.after, PAGE_SIZE)?;
        let next = feeds.get(PAGE_SIZE - 1).map(|last| last.directory.get());
        Ok(ReplyResult::FeedPage(v1::FeedPage { feeds: feeds.into_iter().map(wire::feeds::summary).collect(), next }))
    }
}
