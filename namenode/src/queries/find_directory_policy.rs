use namespace::audit::AuditedOperation;
use namespace::command::PathRef;
use namespace::{QueryError, directory_policy};
use proto::{WireError, v1};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;
use crate::wire::fields::place;

/// Returns the policy that new files at a path inherit from their ancestor directories.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FindDirectoryPolicy {
    place: PathRef,
}

impl TryFrom<v1::FindDirectoryPolicy> for FindDirectoryPolicy {
    type Error = WireError;

    fn try_from(message: v1::FindDirectoryPolicy) -> Result<Self, WireError> {
        Ok(Self { place: place(message.place, "FindDirectoryPolicy.place")? })
    }
}

impl QueryHandler for FindDirectoryPolicy {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("FindDirectoryPolicy").on(&self.place)
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        directory_policy::in_force(ctx.state, ctx.caller, &self.place)
            .map(|policy| wire::effective_policy(policy, ctx.catalog))
    }
}
