use namespace::audit::AuditedOperation;
use namespace::{QueryError, query};
use proto::{WireError, v1};
use types::InodeId;

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;
use crate::wire::fields::inode;

/// Checks that the client may watch an inode. The stream registers the watch before this query runs, so that no change
/// is missed. A refusal removes it again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Watch {
    pub(crate) inode: InodeId,
}

impl TryFrom<v1::Watch> for Watch {
    type Error = WireError;

    fn try_from(message: v1::Watch) -> Result<Self, WireError> {
        Ok(Self { inode: inode(message.inode, "Watch.inode")? })
    }
}

impl QueryHandler for Watch {
    fn requires_leader(&self) -> bool {
        true
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("Watch").on(self.inode)
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        query::may_watch(ctx.state, ctx.caller, self.inode).map(|()| wire::empty_reply())
    }
}
