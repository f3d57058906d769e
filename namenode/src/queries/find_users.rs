use namespace::audit::AuditedOperation;
use namespace::view::View;
use namespace::{QueryError, query};
use proto::v1::find_users::Kind;
use proto::{WireError, v1};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;
use crate::wire::fields::{invalid_field, label};

/// The maximum number of users in one reply.
const PAGE: usize = 1000;

/// Returns one user, or a page of all users.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum FindUsers {
    Name(String),
    After(String),
}

impl TryFrom<v1::FindUsers> for FindUsers {
    type Error = WireError;

    fn try_from(message: v1::FindUsers) -> Result<Self, WireError> {
        Ok(match message.kind.ok_or(invalid_field("FindUsers.kind", "is missing"))? {
            Kind::Name(name) => Self::Name(label(name, "FindUsers.name")?),
            Kind::After(after) => Self::After(label(after, "FindUsers.after")?),
        })
    }
}

impl QueryHandler for FindUsers {
    fn audit(&self) -> AuditedOperation {
        let operation = AuditedOperation::read("FindUsers");
        match self {
            Self::Name(name) => operation.on(name.clone()),
            Self::After(_) => operation,
        }
    }

    fn execute<V: View>(&self, ctx: &QueryInputs<'_, V>) -> Result<ReplyResult, QueryError> {
        let users = match self {
            Self::Name(name) => vec![(name.clone(), query::user(ctx.state, name)?)],
            Self::After(after) => query::users(ctx.state, after, PAGE)?,
        };
        Ok(wire::users(users))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_request_is_refused() {
        let find = |kind| FindUsers::try_from(v1::FindUsers { kind });
        assert!(find(None).is_err());
        assert!(find(Some(Kind::Name("a".repeat(1 << 20)))).is_err());
        assert!(find(Some(Kind::Name("ann".to_owned()))).is_ok());
    }
}
