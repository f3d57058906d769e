use namespace::audit::AuditedOperation;
use namespace::command::PathRef;
use namespace::{QueryError, query};
use proto::{WireError, v1};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;
use crate::wire::fields::{place, reader};

/// Returns the inline content or the block map of a range of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Open {
    place: PathRef,
    offset: u64,
    length: u64,
    reader: v1::Reader,
    even_if_removed: bool,
}

impl TryFrom<v1::Open> for Open {
    type Error = WireError;

    fn try_from(message: v1::Open) -> Result<Self, WireError> {
        let place = place(message.place, "Open.place")?;
        let reader = reader(message.reader)?;
        Ok(Self {
            place,
            offset: message.offset,
            length: message.length,
            reader,
            even_if_removed: message.even_if_removed,
        })
    }
}

impl QueryHandler for Open {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("Open").on(&self.place)
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let open = if self.even_if_removed { query::open_even_if_removed } else { query::open };
        let file = open(ctx.state, ctx.caller, &self.place, self.offset, self.length)?;
        Ok(wire::opened(file, &self.reader, ctx.datanodes))
    }
}
