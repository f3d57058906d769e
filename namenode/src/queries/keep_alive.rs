use namespace::audit::AuditedOperation;
use namespace::{QueryError, query};
use proto::{WireError, v1};
use types::{Code, SessionId};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;

/// Checks that this namenode still leads, and that the stream's session still exists if it has one. Like any request, it
/// restarts the session's timeout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeepAlive;

impl TryFrom<v1::KeepAlive> for KeepAlive {
    type Error = WireError;

    fn try_from(v1::KeepAlive {}: v1::KeepAlive) -> Result<Self, WireError> {
        Ok(Self)
    }
}

impl QueryHandler for KeepAlive {
    fn requires_leader(&self) -> bool {
        true
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("KeepAlive")
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let Some(session) = ctx.session else { return Ok(wire::empty_reply()) };
        let previous_id = session.get().checked_sub(1).map(SessionId::new);
        if query::sessions(ctx.state, previous_id, 1)?.first() == Some(&session) {
            return Ok(wire::empty_reply());
        }
        let message = format!("{session} has ended; open a new session and reopen the files");
        Ok(ReplyResult::Error(proto::error(Code::SessionExpired, message)))
    }
}
