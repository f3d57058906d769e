use namespace::audit::{AuditSubject, AuditedOperation};
use namespace::{QueryError, notification};
use proto::{WireError, v1};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;
use crate::wire::fields::label;

/// Returns the notification rules of a bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FindNotificationRules {
    bucket: String,
}

impl TryFrom<v1::FindNotificationRules> for FindNotificationRules {
    type Error = WireError;

    fn try_from(message: v1::FindNotificationRules) -> Result<Self, WireError> {
        Ok(Self { bucket: label(message.bucket, "FindNotificationRules.bucket")? })
    }
}

impl QueryHandler for FindNotificationRules {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("FindNotificationRules").on(AuditSubject::bucket(&self.bucket))
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let (rules, author) = notification::rules(ctx.committed, ctx.caller, &self.bucket)?;
        let (rules, author) = (types::notification::encode(&rules), author.map(wire::notifications::author));
        Ok(ReplyResult::NotificationRules(v1::NotificationRules { rules, author }))
    }
}
