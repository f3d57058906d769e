use namespace::audit::AuditedOperation;
use namespace::command::PathRef;
use namespace::{QueryError, query};
use proto::{WireError, v1};
use types::InodeId;

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire::fields::{inode, place};

/// Returns the position of an inode below a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FindAncestors {
    place: PathRef,
    top: InodeId,
}

impl TryFrom<v1::FindAncestors> for FindAncestors {
    type Error = WireError;

    fn try_from(message: v1::FindAncestors) -> Result<Self, WireError> {
        Ok(Self { place: place(message.place, "FindAncestors.place")?, top: inode(message.top, "FindAncestors.top")? })
    }
}

impl QueryHandler for FindAncestors {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("FindAncestors").on(&self.place)
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let ancestors = query::ancestors(ctx.state, ctx.caller, &self.place, self.top)?;
        let with_quota = ancestors.with_quota.into_iter().map(InodeId::get).collect();
        Ok(ReplyResult::Ancestors(v1::Ancestors { parent: ancestors.parent.get(), with_quota }))
    }
}
