use namespace::audit::AuditedOperation;
use namespace::command::PathRef;
use namespace::{QueryError, query};
use proto::{WireError, v1};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;
use crate::wire::fields::{place, xattr_name};

/// Returns the value of an extended attribute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct GetXattr {
    place: PathRef,
    name: Vec<u8>,
}

impl TryFrom<v1::GetXattr> for GetXattr {
    type Error = WireError;

    fn try_from(message: v1::GetXattr) -> Result<Self, WireError> {
        Ok(Self { place: place(message.place, "GetXattr.place")?, name: xattr_name(message.name)? })
    }
}

impl QueryHandler for GetXattr {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("GetXattr").on(&self.place)
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        query::xattr(ctx.state, ctx.caller, &self.place, &self.name).map(wire::xattr)
    }
}
