use namespace::audit::AuditedOperation;
use namespace::lock::{HeldLock, LockRequest};
use namespace::{Error, QueryError, query};
use proto::{WireError, v1};
use types::InodeId;

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;
use crate::wire::fields::inode;

/// Returns the holder of a lock that conflicts with the requested one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TestLock {
    inode: InodeId,
    lock: LockRequest,
}

impl TryFrom<v1::TestLock> for TestLock {
    type Error = WireError;

    fn try_from(message: v1::TestLock) -> Result<Self, WireError> {
        Ok(Self { inode: inode(message.inode, "TestLock.inode")?, lock: wire::lock_request(message.wish)? })
    }
}

impl QueryHandler for TestLock {
    fn requires_leader(&self) -> bool {
        true
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("TestLock").on(self.inode)
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let session = ctx.session.unwrap_or_default();
        let (held, delegated_inode) = match query::lock_holder(ctx.state, ctx.caller, session, self.inode, &self.lock) {
            // The stream recalls the delegation, and sends this reply only if that is overdue.
            Err(QueryError::Refused(Error::LocksDelegated { inode, holder })) => {
                (Some(HeldLock::of_delegation(holder)), inode)
            }
            result => (result?, InodeId::NONE),
        };
        Ok(ReplyResult::LockHolder(v1::LockHolder {
            held: held.map(Into::into),
            delegated_inode: delegated_inode.get(),
        }))
    }
}
