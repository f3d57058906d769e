use namespace::audit::AuditedOperation;
use namespace::command::PathRef;
use namespace::{QueryError, query};
use proto::{WireError, v1};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;
use crate::wire::fields::{page_limit, place};

/// Returns the ranges of a file that hold data, as opposed to holes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Extents {
    place: PathRef,
    offset: u64,
    limit: usize,
}

impl TryFrom<v1::Extents> for Extents {
    type Error = WireError;

    fn try_from(message: v1::Extents) -> Result<Self, WireError> {
        let place = place(message.place, "Extents.place")?;
        Ok(Self { place, offset: message.offset, limit: page_limit(message.limit) })
    }
}

impl QueryHandler for Extents {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("Extents").on(&self.place)
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        query::extents(ctx.state, ctx.caller, &self.place, self.offset, self.limit)
            .map(|map| wire::extents(&map, ctx.catalog))
    }
}
