use namespace::audit::AuditedOperation;
use namespace::{QueryError, notification};
use proto::{WireError, v1};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;

/// Returns the subscriptions with their backlogs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListSubscriptions {
    only_due: bool,
}

impl TryFrom<v1::ListSubscriptions> for ListSubscriptions {
    type Error = WireError;

    fn try_from(message: v1::ListSubscriptions) -> Result<Self, WireError> {
        Ok(Self { only_due: message.only_due })
    }
}

impl QueryHandler for ListSubscriptions {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("ListSubscriptions")
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        notification::check_operator(ctx.caller)?;
        let summaries = notification::summaries(ctx.committed, ctx.datanodes.wall_clock.now())?;
        let has_any = !summaries.is_empty();
        let selected = summaries.into_iter().filter(|summary| !self.only_due || summary.is_due_for(ctx.session));
        let subscriptions = selected.map(wire::notifications::subscription).collect();
        Ok(ReplyResult::Subscriptions(v1::Subscriptions { subscriptions, has_any }))
    }
}
