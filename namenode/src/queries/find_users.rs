use namespace::audit::AuditedOperation;
use namespace::{QueryError, query};
use proto::v1::find_users::Kind;
use proto::{WireError, v1};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire::fields::{invalid_field, label};
use crate::wire::users;

/// The maximum number of users or groups in one reply.
const PAGE: usize = 1000;
/// The maximum number of uids, and of gids, in one request.
const MAX_IDS: usize = 256;

/// Returns users or groups: by name, by id, or a page of all.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum FindUsers {
    Name(String),
    After(String),
    Ids { uids: Vec<u32>, gids: Vec<u32> },
    GroupName(String),
    GroupsAfter(String),
}

impl TryFrom<v1::FindUsers> for FindUsers {
    type Error = WireError;

    fn try_from(message: v1::FindUsers) -> Result<Self, WireError> {
        Ok(match message.kind.ok_or(invalid_field("FindUsers.kind", "is missing"))? {
            Kind::Name(name) => Self::Name(label(name, "FindUsers.name")?),
            Kind::After(after) => Self::After(label(after, "FindUsers.after")?),
            Kind::Ids(ids) if ids.uids.len().max(ids.gids.len()) > MAX_IDS => {
                return Err(invalid_field("FindUsers.ids", "has more than 256 uids or gids"));
            }
            Kind::Ids(v1::find_users::Ids { uids, gids }) => Self::Ids { uids, gids },
            Kind::GroupName(name) => Self::GroupName(label(name, "FindUsers.group_name")?),
            Kind::GroupsAfter(after) => Self::GroupsAfter(label(after, "FindUsers.groups_after")?),
        })
    }
}

impl QueryHandler for FindUsers {
    fn audit(&self) -> AuditedOperation {
        let operation = AuditedOperation::read("FindUsers");
        match self {
            Self::Name(name) | Self::GroupName(name) => operation.on(name.clone()),
            Self::After(_) | Self::Ids { .. } | Self::GroupsAfter(_) => operation,
        }
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let state = ctx.state;
        Ok(match self {
            Self::Name(name) => users::users(vec![(name.clone(), query::user(state, name)?)]),
            Self::After(after) => users::users(query::users(state, after, PAGE)?),
            Self::Ids { uids, gids } => {
                let found_users = uids.iter().filter_map(|uid| query::user_with_uid(state, *uid).transpose());
                let found_groups = gids.iter().filter_map(|gid| query::group_with_gid(state, *gid).transpose());
                users::accounts(found_users.collect::<Result<_, _>>()?, found_groups.collect::<Result<_, _>>()?)
            }
            Self::GroupName(name) => {
                let group = query::group(state, name)?.map(|row| (name.clone(), row));
                users::accounts(Vec::new(), group.into_iter().collect())
            }
            Self::GroupsAfter(after) => users::accounts(Vec::new(), query::groups(state, after, PAGE)?),
        })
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
        let ids = |count| Some(Kind::Ids(v1::find_users::Ids { uids: Vec::new(), gids: vec![1; count] }));
        assert!(find(ids(MAX_IDS)).is_ok() && find(ids(MAX_IDS + 1)).is_err());
    }
}
