use namespace::audit::AuditedOperation;
use namespace::command::Reply;
use namespace::relay::{self, CallId, Relay};
use namespace::{QueryError, query};
use proto::{WireError, v1};
use types::{ClusterLevel, Code, Timestamp};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;

/// Below this level the time cannot be set back, so callers that fail closed would fail until it has caught up.
const REWIND_LEVEL: ClusterLevel = ClusterLevel::new(5);

/// Checks that a relayed call of the caller has been applied or recorded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FindCall {
    call: CallId,
    until: Option<Timestamp>,
    since: Option<Timestamp>,
}

impl FindCall {
    fn may_have_expired(&self, ctx: &QueryInputs<'_>) -> Result<bool, QueryError> {
        let Some((since, until)) = self.since.zip(self.until) else { return Ok(false) };
        Ok(query::level(ctx.state)? >= REWIND_LEVEL && !relay::is_remembered(ctx.state, since..until)?)
    }
}

impl TryFrom<v1::FindCall> for FindCall {
    type Error = WireError;

    fn try_from(message: v1::FindCall) -> Result<Self, WireError> {
        let [until, since] = [message.until, message.since].map(|time| time.map(Timestamp::from_signed_nanos));
        Ok(Self { call: wire::relay::call_id(message.call)?, until, since })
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
            None if self.may_have_expired(ctx)? => ReplyResult::Error(proto::error(
                Code::PreconditionFailed,
                "its record may have expired while the time of the cluster was ahead",
            )),
            None => ReplyResult::Error(proto::error(Code::NotFound, "the call has not been applied")),
        })
    }
}
