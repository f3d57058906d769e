//! Users whom a connection identifies: of this machine, with the groups that the system lists for them, or of a key.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, io};

use namespace::command::{Command, Principal};
use namespace::identity::{PublicKey, SessionOwner, UidRange};
use nonpoison::{Mutex, MutexGuard};

/// The group without rights.
pub(super) const NOGROUP: u32 = 65_534;
/// Directory services answer slowly, and change rarely.
const KEPT: Duration = Duration::from_secs(10);

/// A user whom a connection identifies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::rpc) struct AuthenticatedUser {
    /// With all groups; with one of its own if the system does not list the user.
    pub(super) principal: Principal,
    /// None if the system does not list the user.
    pub(super) name: Option<String>,
    /// With which the user connected. None: it is the user of a process on this machine.
    pub(super) key: Option<UserKey>,
}

impl AuthenticatedUser {
    fn look_up(uid: u32) -> io::Result<Self> {
        let Some(user) = name_service::user_by_uid(uid)? else {
            // As in containers. A group that is not listed either has no other members.
            let gid = if name_service::group_name(uid)?.is_none() { uid } else { NOGROUP };
            return Ok(Self {
                principal: Principal { uid, gid, groups: Vec::new(), path_check: None },
                name: None,
                key: None,
            });
        };
        let principal = Principal { uid, gid: user.gid, groups: user.groups()?, path_check: None };
        Ok(Self { principal, name: Some(user.name), key: None })
    }

    /// Whether the user may do what superusers may. A key that acts for others, as a gateway's does, may not.
    pub(super) fn is_superuser(&self, supergroup: Option<u32>) -> bool {
        let is_in = |group| self.principal.gid == group || self.principal.groups.contains(&group);
        let acts_for_others = self.key.as_ref().is_some_and(UserKey::acts_for_others);
        !acts_for_others && (self.principal.uid == 0 || supergroup.is_some_and(is_in))
    }

    /// Returns to whom sessions belong that the user opens.
    pub(super) fn owner(&self) -> SessionOwner {
        self.key.as_ref().map_or(SessionOwner::User(self.principal.uid), |key| SessionOwner::Key(key.public))
    }

    /// What a user can do who may not do something.
    pub(super) fn way_out(&self) -> String {
        match self.key {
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

/// Looks up users, and remembers them for a short time.
#[derive(Debug, Default)]
pub(super) struct LocalUsers {
    known: Mutex<HashMap<u32, (Instant, Arc<AuthenticatedUser>)>>,
}

impl LocalUsers {
    pub(super) async fn find(&self, uid: u32) -> io::Result<Arc<AuthenticatedUser>> {
        if let Some((_, known)) = self.known().get(&uid).filter(|(since, _)| since.elapsed() < KEPT) {
            return Ok(Arc::clone(known));
        }
        let found =
            tokio::task::spawn_blocking(move || AuthenticatedUser::look_up(uid)).await.map_err(io::Error::other)?;
        let found = Arc::new(found?);
        let mut known = self.known();
        known.retain(|_, (since, _)| since.elapsed() < KEPT);
        known.insert(uid, (Instant::now(), Arc::clone(&found)));
        Ok(found)
    }

    fn known(&self) -> MutexGuard<'_, HashMap<u32, (Instant, Arc<AuthenticatedUser>)>> {
        self.known.lock()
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
    /// As `admin key ls` shows it.
    pub(super) id: Arc<str>,
    pub(super) public: PublicKey,
    /// For whom it acts besides its user.
    pub(super) acts_for: Vec<UidRange>,
    /// That of the cluster.
    pub(super) supergroup: Option<u32>,
}

impl UserKey {
    pub(super) fn acts_for_others(&self) -> bool {
        !self.acts_for.is_empty()
    }

    /// Returns another user as whom the key may act. That is never uid 0, and never a member of the supergroup; only a key
    /// whose `owner` is root grants root's group.
    pub(super) fn principal_of(&self, named: Principal, owner: u32) -> Option<Principal> {
        if named.uid == 0 || !self.acts_for.iter().any(|range| range.contains(named.uid)) {
            let is_squashed = named.uid == NOBODY && self.acts_for_others();
            return is_squashed.then_some(Principal {
                uid: NOBODY,
                gid: NOGROUP,
                groups: Vec::new(),
                path_check: None,
            });
        }
        let is_allowed = |group: &u32| Some(*group) != self.supergroup && (*group != 0 || owner == 0);
        let gid = if is_allowed(&named.gid) { named.gid } else { NOGROUP };
        Some(Principal {
            uid: named.uid,
            gid,
            groups: named.groups.into_iter().filter(is_allowed).collect(),
            path_check: None,
        })
    }

    /// Whether the key may send a command. One that acts for others gives nobody rights, whomever it names.
    pub(super) fn may_send(&self, command: &Command) -> bool {
        let grants_rights = matches!(
            command,
            Command::User(_) | Command::PutAccessKey(_) | Command::RemoveAccessKey(_) | Command::SetSupergroup(_)
        );
        !(grants_rights && self.acts_for_others())
    }
}

/// The user without rights, as whom a mount acts for those whom its key does not cover.
const NOBODY: u32 = 65_534;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_user_has_the_groups_that_the_system_lists() {
        let users = LocalUsers::default();
        let root = users.find(0).await.expect("the system answers");
        assert_eq!((root.principal.uid, root.principal.gid, root.to_string().as_str()), (0, 0, "root (uid 0)"));
        assert!(root.principal.groups.contains(&0));
        let unlisted = users.find(3_999_999_999).await.expect("the system answers");
        assert_eq!((unlisted.principal.gid, unlisted.principal.groups.len()), (3_999_999_999, 0));
        assert!(unlisted.way_out().contains("3999999999"));
        assert_eq!(uid_of("root"), Ok(0));
        assert_eq!(uid_of("1001"), Ok(1001));
        assert!(uid_of("no such user").is_err_and(|error| error.contains("no such user")));
    }
}
