use namespace::audit::AuditedOperation;
use namespace::command::PathRef;
use namespace::{QueryError, query};
use proto::{WireError, v1};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;
use crate::wire::fields::{invalid_field, place};

/// Checks the caller's permissions on a file or directory, with the mask bits of access(2).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Access {
    place: PathRef,
    mask: u32,
}

impl TryFrom<v1::Access> for Access {
    type Error = WireError;

    fn try_from(message: v1::Access) -> Result<Self, WireError> {
        if message.mask > 0o7 {
            return Err(invalid_field("Access.mask", "has bits other than 4, 2 and 1"));
        }
        Ok(Self { place: place(message.place, "Access.place")?, mask: message.mask })
    }
}

impl QueryHandler for Access {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("Access").on(&self.place)
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        query::access(ctx.state, ctx.caller, &self.place, self.mask).map(|()| wire::empty_reply())
    }
}
