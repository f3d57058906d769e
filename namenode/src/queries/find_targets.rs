use namespace::audit::AuditedOperation;
use namespace::{QueryError, notification};
use proto::{WireError, v1};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;
use crate::wire::fields::label;

/// Returns one target of notifications, or all of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FindTargets {
    name: Option<String>,
}

impl TryFrom<v1::FindTargets> for FindTargets {
    type Error = WireError;

    fn try_from(message: v1::FindTargets) -> Result<Self, WireError> {
        Ok(Self { name: message.name.map(|name| label(name, "FindTargets.name")).transpose()? })
    }
}

impl QueryHandler for FindTargets {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("FindTargets")
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let targets = notification::targets(ctx.committed, ctx.caller, self.name.as_deref())?;
        Ok(ReplyResult::Targets(v1::Targets {
            targets: targets.into_iter().map(wire::notifications::target).collect(),
        }))
    }
}
