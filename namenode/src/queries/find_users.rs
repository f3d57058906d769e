use namespace::account_history::Revocation;
use namespace::audit::AuditedOperation;
use namespace::command::Principal;
use namespace::identity::PublicKey;
use namespace::sign_on::LoginRow;
use namespace::{QueryError, query};
use proto::v1::find_users::Kind;
use proto::{WireError, v1};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire::fields::{invalid_field, label};
use crate::wire::{fit_page, s3_rights, users};

/// The maximum number of users or groups in one reply.
const PAGE: usize = 1000;
/// The maximum number of uids, and of gids, in one request.
const MAX_IDS: usize = 256;

/// Returns users or groups: by name, by id, or a page of all. Also lists revocations, logins and policies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FindUsers {
    selection: AccountSelection,
    /// Whether the client obeys policies. To any other, a user that they apply to is reported as disabled.
    knows_rights: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum AccountSelection {
    Name(String),
    After { name: String, with_history: bool },
    Ids { uids: Vec<u32>, gids: Vec<u32> },
    GroupName(String),
    GroupsAfter { name: String, with_history: bool },
    RevocationsAfter(Option<Revocation>),
    Logins { name: String, after: Option<PublicKey> },
    PoliciesAfter(String),
    RightsOf(String),
}

impl TryFrom<v1::FindUsers> for FindUsers {
    type Error = WireError;

    fn try_from(message: v1::FindUsers) -> Result<Self, WireError> {
        let with_history = message.with_history;
        let selection = match message.kind.ok_or(invalid_field("FindUsers.kind", "is missing"))? {
            Kind::Name(name) if message.with_effective_rights => {
                AccountSelection::RightsOf(label(name, "FindUsers.name")?)
            }
            Kind::Name(name) => AccountSelection::Name(label(name, "FindUsers.name")?),
            Kind::After(after) => AccountSelection::After { name: label(after, "FindUsers.after")?, with_history },
            Kind::Ids(ids) if ids.uids.len().max(ids.gids.len()) > MAX_IDS => {
                return Err(invalid_field("FindUsers.ids", "has more than 256 uids or gids"));
            }
            Kind::Ids(v1::find_users::Ids { uids, gids }) => AccountSelection::Ids { uids, gids },
            Kind::GroupName(name) => AccountSelection::GroupName(label(name, "FindUsers.group_name")?),
            Kind::GroupsAfter(after) => {
                AccountSelection::GroupsAfter { name: label(after, "FindUsers.groups_after")?, with_history }
            }
            Kind::RevocationsAfter(after) if after.is_empty() => AccountSelection::RevocationsAfter(None),
            Kind::RevocationsAfter(after) => AccountSelection::RevocationsAfter(Some(users::revocation(&after)?)),
            Kind::LoginsOf(v1::find_users::LoginsOf { name, after }) => {
                let after = (!after.is_empty()).then(|| after.try_into().map(PublicKey::from_bytes)).transpose();
                let after = after.map_err(|_| invalid_field("LoginsOf.after", "is not a public key"))?;
                AccountSelection::Logins { name: label(name, "LoginsOf.name")?, after }
            }
            Kind::PoliciesAfter(after) => AccountSelection::PoliciesAfter(label(after, "FindUsers.policies_after")?),
        };
        Ok(Self { selection, knows_rights: message.knows_rights })
    }
}

impl QueryHandler for FindUsers {
    fn audit(&self) -> AuditedOperation {
        use AccountSelection::{GroupName, Logins, Name, RightsOf};
        let operation = AuditedOperation::read("FindUsers");
        match &self.selection {
            Name(name) | GroupName(name) | Logins { name, .. } | RightsOf(name) => operation.on(name.clone()),
            _ => operation,
        }
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let mut found = self.selection.find(ctx)?;
        for group in &mut found.groups {
            group.rights = query::group_rights(ctx.state, group.gid)?.map(s3_rights::wire_rights);
        }
        (found.groups, _) = fit_page(found.groups);
        if !self.knows_rights {
            for user in &mut found.users {
                let v1::Principal { uid, gid, groups, .. } = user.principal.clone().unwrap_or_default();
                let principal = Principal { uid, gid, groups, path_check: None, verbatim: None };
                user.disabled |= query::has_s3_rights(ctx.state, &principal)?;
            }
        }
        Ok(ReplyResult::Users(found))
    }
}

impl AccountSelection {
    fn find(&self, ctx: &QueryInputs<'_>) -> Result<v1::Users, QueryError> {
        let state = ctx.state;
        Ok(match self {
            Self::Name(name) => users::users(vec![(name.clone(), query::user(state, name)?)], false),
            Self::After { name, with_history } => users::users(query::users(state, name, PAGE)?, *with_history),
            Self::Ids { uids, gids } => {
                let found_users = uids.iter().filter_map(|uid| query::user_with_uid(state, *uid).transpose());
                let found_groups = gids.iter().filter_map(|gid| query::group_with_gid(state, *gid).transpose());
                users::accounts(found_users.collect::<Result<_, _>>()?, found_groups.collect::<Result<_, _>>()?)
            }
            Self::GroupName(name) => {
                let group = query::group(state, name)?.map(|row| (name.clone(), row));
                users::accounts(Vec::new(), group.into_iter().collect())
            }
            Self::GroupsAfter { name, with_history } => users::groups(query::groups(state, name, PAGE)?, *with_history),
            Self::RevocationsAfter(after) => {
                let page = query::revocations(state, ctx.caller, after.as_ref(), PAGE)?;
                v1::Users { revocations: page.iter().map(Revocation::to_bytes).collect(), ..v1::Users::default() }
            }
            Self::Logins { name, after } => {
                let (logins, next) =
                    query::logins_of(state, ctx.caller, name, after.as_ref(), ctx.datanodes.wall_clock.now())?;
                let convert = |login: LoginRow| v1::users::Login {
                    subject: Some(users::wire_subject(login.subject)),
                    started: login.started.nanos(),
                    expires: login.expires.nanos(),
                };
                let next_login = next.map_or_else(Vec::new, |key| key.as_bytes().to_vec());
                v1::Users { logins: logins.into_iter().map(convert).collect(), next_login, ..v1::Users::default() }
            }
            Self::PoliciesAfter(after) => {
                let page = query::named_policies(state, ctx.caller, after)?;
                v1::Users { policies: page.into_iter().map(s3_rights::wire_policy).collect(), ..v1::Users::default() }
            }
            Self::RightsOf(name) => {
                let row = query::user(state, name)?;
                let rights = s3_rights::wire_effective(query::effective_rights(state, ctx.caller, &row.principal)?);
                v1::Users { rights: Some(rights), ..users::users(vec![(name.clone(), row)], false) }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_request_is_refused() {
        let find = |kind| FindUsers::try_from(v1::FindUsers { kind, ..v1::FindUsers::default() });
        assert!(find(None).is_err());
        assert!(find(Some(Kind::Name("a".repeat(1 << 20)))).is_err());
        assert!(find(Some(Kind::Name("ann".to_owned()))).is_ok());
        assert!(find(Some(Kind::RevocationsAfter(vec![7]))).is_err());
        assert!(find(Some(Kind::LoginsOf(v1::find_users::LoginsOf { name: String::new(), after: vec![7] }))).is_err());
        let ids = |count| Some(Kind::Ids(v1::find_users::Ids { uids: Vec::new(), gids: vec![1; count] }));
        assert!(find(ids(MAX_IDS)).is_ok() && find(ids(MAX_IDS + 1)).is_err());
    }
}
