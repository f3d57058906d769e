use namespace::audit::AuditedOperation;
use namespace::command::PathRef;
use namespace::{QueryError, query};
use proto::{WireError, v1};
use types::MAX_PATH;

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;
use crate::wire::fields::{invalid_field, page_limit, place};

/// Returns a page of a directory's entries with their attributes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct List {
    place: PathRef,
    after: Vec<u8>,
    limit: usize,
    searches_itself: bool,
}

impl TryFrom<v1::List> for List {
    type Error = WireError;

    fn try_from(message: v1::List) -> Result<Self, WireError> {
        let v1::List { place: path, after, limit, searches_itself } = message;
        if after.len() > MAX_PATH {
            return Err(invalid_field("List.after", "is too long"));
        }
        Ok(Self { place: place(path, "List.place")?, after, limit: page_limit(limit), searches_itself })
    }
}

impl QueryHandler for List {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("List").on(&self.place)
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let Self { place, after, limit, searches_itself } = self;
        query::list_for(ctx.state, ctx.caller, place, after, *limit, *searches_itself)
            .map(|page| wire::listing(page, ctx.catalog))
    }
}
