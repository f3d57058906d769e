//! Users and nodes who have proven to have a key, as the replicated state knows them.

use std::sync::Arc;

use namespace::command::{Command, Principal};
use namespace::identity::{PublicKey, UidRange};
use namespace::query::{self, Identity};
use namespace::view::ViewError;
use tonic::Status;
use tracing::warn;

use super::users::{AuthenticatedUser, NOGROUP};
use super::{AccessControl, Requester};
use crate::raft::wall_clock;

/// The user without rights, as whom a mount acts for those whom its key does not cover.
const NOBODY: u32 = 65_534;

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
            return is_squashed.then_some(Principal { uid: NOBODY, gid: NOGROUP, groups: Vec::new() });
        }
        let is_allowed = |group: &u32| Some(*group) != self.supergroup && (*group != 0 || owner == 0);
        let gid = if is_allowed(&named.gid) { named.gid } else { NOGROUP };
        Some(Principal { uid: named.uid, gid, groups: named.groups.into_iter().filter(is_allowed).collect() })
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

impl AccessControl {
    fn identity(&self, key: &PublicKey) -> Result<Identity, ViewError> {
        query::identity(&*self.store, key, wall_clock())
    }

    fn is_cluster_key(&self, key: tls::PublicKey) -> bool {
        self.cluster_key == Some(key) || self.old_key.as_ref().is_some_and(|old| old.public == key)
    }

    /// Decides about the key of a client, before anything else is read from it.
    pub(in crate::rpc) fn check_key(&self, key: tls::PublicKey) -> Result<(), tls::Refusal> {
        if self.is_cluster_key(key) {
            return Ok(());
        }
        match self.identity(&stored(key)) {
            Ok(Identity::Node { .. } | Identity::User { .. } | Identity::Invitation { .. }) => Ok(()),
            Ok(Identity::Expired) => Err(tls::Refusal::Expired),
            Ok(Identity::Revoked) => Err(tls::Refusal::Revoked),
            Ok(Identity::Unknown) => Err(tls::Refusal::Unknown),
            Err(error) => {
                warn!(%key, %error, "a key cannot be looked up");
                Err(tls::Refusal::Unknown)
            }
        }
    }

    /// Returns who has a key now: it may have been revoked since the connection was made.
    pub(super) fn holder(&self, key: tls::PublicKey) -> Result<Requester, Status> {
        if self.is_cluster_key(key) {
            return Ok(Requester::Trusted(None));
        }
        self.identified(stored(key))
    }

    fn identified(&self, public: PublicKey) -> Result<Requester, Status> {
        let over = |reason: &str| Err(Status::permission_denied(reason));
        match self.identity(&public).map_err(|error| Status::internal(error.to_string()))? {
            Identity::Node { name, datanode } => Ok(Requester::Datanode { name: name.into(), node: datanode }),
            Identity::User { access_key, principal, acts_for } => {
                let key =
                    Some(UserKey { id: access_key.as_str().into(), public, acts_for, supergroup: self.supergroup()? });
                let name = Some(format!("the key {access_key}"));
                Ok(Requester::User(Arc::new(AuthenticatedUser { principal, name, key })))
            }
            Identity::Invitation { name } => Ok(Requester::Invited { name: name.into(), invitation: public }),
            Identity::Expired => over("the invitation has expired; make another with ashlar admin invite"),
            Identity::Revoked => over("the key of this client has been revoked; an administrator can create another"),
            Identity::Unknown => over("the cluster does not know the key of this client"),
        }
    }

    /// Whether a requester is still who it was when its stream began.
    pub(in crate::rpc) fn is_current(&self, requester: &Requester) -> bool {
        let Some(key) = requester.user_key() else { return true };
        self.identified(key.public).is_ok_and(|now| match (&now, requester) {
            (Requester::User(now), Requester::User(then)) => now == then,
            _ => false,
        })
    }
}

/// The key as the replicated state has it.
fn stored(key: tls::PublicKey) -> PublicKey {
    PublicKey::from_bytes(*key.as_bytes())
}
