use namespace::audit::AuditedOperation;
use namespace::command::Where;
use namespace::view::View;
use namespace::{QueryError, query};
use proto::{WireError, v1};

use super::operation::{Answer, Context, Operation};
use crate::wire;
use crate::wire::fields::{page_limit, place};

/// Where a file has data and where it has holes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Extents {
    place: Where,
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

impl Operation for Extents {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("Extents").on(&self.place)
    }

    fn answer<V: View>(&self, ctx: &Context<'_, V>) -> Result<Answer, QueryError> {
        query::extents(ctx.state, ctx.caller, &self.place, self.offset, self.limit)
            .map(|map| wire::extents(&map, ctx.classes))
    }
}
