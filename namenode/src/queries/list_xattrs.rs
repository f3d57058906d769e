use namespace::audit::AuditedOperation;
use namespace::command::PathRef;
use namespace::{QueryError, query};
use proto::{WireError, v1};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;
use crate::wire::fields::place;

/// Returns the names of the extended attributes of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListXattrs {
    place: PathRef,
}

impl TryFrom<v1::ListXattrs> for ListXattrs {
    type Error = WireError;

    fn try_from(message: v1::ListXattrs) -> Result<Self, WireError> {
        Ok(Self { place: place(message.place, "ListXattrs.place")? })
    }
}

impl QueryHandler for ListXattrs {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("ListXattrs").on(&self.place)
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        query::xattr_names(ctx.state, ctx.caller, &self.place).map(wire::xattr_names)
    }
}
