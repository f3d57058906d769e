use namespace::audit::AuditedOperation;
use namespace::{QueryError, query};
use proto::{WireError, v1};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;

/// Returns the group whose members have the rights of the superuser.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FindSupergroup;

impl TryFrom<v1::FindSupergroup> for FindSupergroup {
    type Error = WireError;

    fn try_from(v1::FindSupergroup {}: v1::FindSupergroup) -> Result<Self, WireError> {
        Ok(Self)
    }
}

impl QueryHandler for FindSupergroup {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("FindSupergroup")
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        Ok(wire::supergroup(query::supergroup(ctx.state)?))
    }
}
