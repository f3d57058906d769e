use namespace::audit::AuditedOperation;
use namespace::command::PathRef;
use namespace::{QueryError, query};
use proto::{WireError, v1};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::class_usage;
use crate::wire::fields::place;

/// Reports how many bytes of a file are coded, and how many are not yet stored as their class requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FindClassProgress {
    place: PathRef,
    offset: u64,
}

impl TryFrom<v1::FindClassProgress> for FindClassProgress {
    type Error = WireError;

    fn try_from(message: v1::FindClassProgress) -> Result<Self, WireError> {
        Ok(Self { place: place(message.place, "FindClassProgress.place")?, offset: message.offset })
    }
}

impl QueryHandler for FindClassProgress {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("FindClassProgress").on(&self.place)
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let page = query::file_blocks(ctx.state, ctx.caller, &self.place, self.offset)?;
        Ok(ReplyResult::ClassProgress(class_usage::file_progress(&page, &ctx.datanodes.repair_facts())))
    }
}
