use namespace::audit::AuditedOperation;
use namespace::command::Reply;
use namespace::relay::{self, CallId, Relay};
use namespace::{QueryError, query};
use proto::{WireError, v1};
use types::{Code, Timestamp};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;

/// Checks that a relayed call of the caller has been applied or recorded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FindCall {
    call: CallId,
    until: Option<Timestamp>,
}

impl TryFrom<v1::FindCall> for FindCall {
    type Error = WireError;

    fn try_from(message: v1::FindCall) -> Result<Self, WireError> {
        Ok(Self { call: wire::relay::call_id(message.call)?, until: message.until.map(Timestamp::from_signed_nanos) })
    }
}

impl QueryHandler for FindCall {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("FindCall")
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        if query::level(ctx.state)? < Relay::SINCE {
            return Ok(ReplyResult::Error(proto::error(Code::NotSupported, "the cluster is below level 3")));
        }
        let time = query::time(ctx.state)?.max(self.until.unwrap_or(Timestamp::EPOCH));
        Ok(match relay::result_of(ctx.state, ctx.caller.uid(), self.call, time)? {
            Some(Reply::RecordedValue { value }) => ReplyResult::RecordedValue(v1::RecordedValue { value }),
            Some(_) => wire::empty_reply(),
            None => ReplyResult::Error(proto::error(Code::NotFound, "the call has not been applied")),
        })
    }
}
