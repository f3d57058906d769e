//! Authenticated users: local ones with their system groups, and those identified by a key.

use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use lookup_cache::LookupCache;
use namespace::command::{Command, Principal};
use namespace::identity::{PublicKey, SessionOwner, UidRange};

/// The group without rights.
pub(super) const NOGROUP: u32 = 65_534;
/// How long a user stays cached. Directory services are slow, and their data rarely changes.
const CACHE_TTL: Duration = Duration::from_secs(10);

/// A user whom a connection identifies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::rpc) struct AuthenticatedUser {
    /// The user with all its groups. An unlisted user gets only a group without other members.
    pub(super) principal: Principal,
    /// The name, or `None` if the system does not list the user.
    pub(super) name: Option<String>,
    /// The key with which the user connected, or `None` for a local process.
    pub(super) key: Option<UserKey>,
}

impl AuthenticatedUser {
    fn look_up(uid: u32) -> io::Result<Self> {
        let Some(user) = name_service::user_by_uid(uid)? else {
            // Unlisted users are common in OCI containers. The uid is safe as a gid only if no listed group has it.
            let gid = if name_service::group_name(uid)?.is_none() { uid } else { NOGROUP };
            return Ok(Self {
                principal: Principal { uid, gid, groups: Vec::new(), path_check: None, verbatim: None },
                name: None,
                key: None,
            });
        };
        let principal = Principal { uid, gid: user.gid, groups: user.groups()?, path_check: None, verbatim: None };
        Ok(Self { principal, name: Some(user.name), key: None })
    }

    /// Returns whether the user has superuser rights. A key that acts for others, such as a gateway's, never has them.
    pub(super) fn is_superuser(&self, supergroup: Option<u32>) -> bool {
        let is_in = |group| self.principal.gid == group || self.principal.groups.contains(&group);
        let is_restricted = self.key.as_ref().is_some_and(UserKey::is_restricted);
        !is_restricted && (self.principal.uid == 0 || supergroup.is_some_and(is_in))
    }

    /// Returns the owner of the sessions that the user opens.
    pub(super) fn owner(&self) -> SessionOwner {
        self.key.as_ref().map_or(SessionOwner::User(self.principal.uid), |key| SessionOwner::Key(key.public))
    }

    /// Returns the advice to append to a permission error.
    pub(super) fn remedy(&self) -> String {
        match &self.key {
            Some(key) if key.is_login => "sign in as an authorized user".to_owned(),
            Some(_) => "use the configuration file of an authorized user".to_owned(),
            None => {
                let name = self.name.clone().unwrap_or_else(|| self.principal.uid.to_string());
                format!("run it as root, or add \"{name}\" to trusted_users in [namenode] of every namenode")
            }
        }
    }
}

impl fmt::Display for AuthenticatedUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            Some(name) => write!(f, "{name} (uid {})", self.principal.uid),
            None => write!(f, "uid {}", self.principal.uid),
        }
    }
}

/// Looks up local users, and caches them briefly.
#[derive(Debug)]
pub(super) struct LocalUsers(LookupCache<u32, Arc<AuthenticatedUser>>);

impl Default for LocalUsers {
    fn default() -> Self {
        Self(LookupCache::new(|_| CACHE_TTL))
    }
}

impl LocalUsers {
    pub(super) async fn find(&self, uid: u32) -> io::Result<Arc<AuthenticatedUser>> {
        let look_up = || async move {
            let user = tokio::task::spawn_blocking(move || AuthenticatedUser::look_up(uid)).await;
            user.map_err(io::Error::other)?.map(Arc::new)
        };
        self.0.get(uid, look_up).await
    }
}

/// Returns the uid of a user who is given by name or number.
pub(super) fn uid_of(user: &str) -> Result<u32, String> {
    if let Ok(uid) = user.parse() {
        return Ok(uid);
    }
    match name_service::user_by_name(user) {
        Ok(Some(user)) => Ok(user.uid),
        Ok(None) => Err(format!("this machine has no user {user:?}")),
        Err(error) => Err(format!("cannot look up the user {user:?}: {error}")),
    }
}

/// The key of a user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::rpc) struct UserKey {
    /// The id that `admin key ls` shows, or for a login `login:` and its subject.
    pub(super) id: Arc<str>,
    pub(super) public: PublicKey,
    pub(super) is_login: bool,
    /// The other uids for which the key may act.
    pub(super) acts_for: Vec<UidRange>,
    /// The supergroup of the cluster.
    pub(super) supergroup: Option<u32>,
}

impl UserKey {
    pub(super) fn acts_for_others(&self) -> bool {
        !self.acts_for.is_empty()
    }

    /// Returns whether the key is meant for a gateway or a shared mount, and therefore administers nothing.
    ///
    /// A login of root acts for others without this restriction: an operator has trusted its subject as root.
    fn is_restricted(&self) -> bool {
        self.acts_for_others() && !self.is_login
    }

    /// Returns the claimed principal if the key may act for it, which excludes uid 0. The supergroup is removed from
    /// its groups, and so is root's group unless `owner` is root.
    pub(super) fn principal_of(&self, claimed: Principal, owner: u32) -> Option<Principal> {
        if claimed.uid == 0 || !self.acts_for.iter().any(|range| range.contains(claimed.uid)) {
            let is_squashed = claimed.uid == NOBODY && self.acts_for_others();
            return is_squashed.then_some(Principal {
                uid: NOBODY,
                gid: NOGROUP,
                groups: Vec::new(),
                path_check: None,
                verbatim: None,
            });
        }
        let is_allowed = |group: &u32| Some(*group) != self.supergroup && (*group != 0 || owner == 0);
        let gid = if is_allowed(&claimed.gid) { claimed.gid } else { NOGROUP };
        Some(Principal {
            uid: claimed.uid,
            gid,
            groups: claimed.groups.into_iter().filter(is_allowed).collect(),
            path_check: None,
            verbatim: None,
        })
    }

    /// Returns whether the key may send a command. A key that acts for others may never grant rights.
    pub(super) fn may_send(&self, command: &Command) -> bool {
        let grants_rights = matches!(
            command,
            Command::User(_) | Command::PutAccessKey(_) | Command::RemoveAccessKey(_) | Command::SetSupergroup(_)
        );
        !(grants_rights && self.is_restricted())
    }
}

/// The unprivileged user to which a mount maps the users that its key does not cover.
const NOBODY: u32 = 65_534;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn local_user_has_its_system_groups() {
        let users = LocalUsers::default();
        let root = users.find(0).await.expect("user lookup succeeds");
        assert_eq!((root.principal.uid, root.principal.gid, root.to_string().as_str()), (0, 0, "root (uid 0)"));
        assert!(root.principal.groups.contains(&0));
        let unlisted = users.find(3_999_999_999).await.expect("user lookup succeeds");
        assert_eq!((unlisted.principal.gid, unlisted.principal.groups.len()), (3_999_999_999, 0));
        assert!(unlisted.remedy().contains("3999999999"));
        assert_eq!(uid_of("root"), Ok(0));
        assert_eq!(uid_of("1001"), Ok(1001));
        assert!(uid_of("no such user").is_err_and(|error| error.contains("no such user")));
    }
}
