//! Resolves the keys of authenticated users and nodes through the replicated state.

use std::sync::Arc;

use namespace::identity::PublicKey;
use namespace::query::{self, ResolvedIdentity};
use namespace::view::ViewError;
use tonic::Status;
use tracing::warn;

use super::users::AuthenticatedUser;
use super::{AccessControl, Requester};
use crate::clock::wall_clock;
use crate::rpc::access::users::UserKey;

impl AccessControl {
    fn identity(&self, key: &PublicKey) -> Result<ResolvedIdentity, ViewError> {
        query::identity(&*self.store, key, wall_clock())
    }

    fn is_cluster_key(&self, key: tls::PublicKey) -> bool {
        self.cluster_key == Some(key) || self.old_key.as_ref().is_some_and(|old_key| old_key.public == key)
    }

    /// Accepts or refuses a client's key during the handshake, before any request is read.
    pub(in crate::rpc) fn check_key(&self, key: tls::PublicKey) -> Result<(), tls::KeyRefusal> {
        if self.is_cluster_key(key) {
            return Ok(());
        }
        match self.identity(&to_state_key(key)) {
            Ok(ResolvedIdentity::Node { .. } | ResolvedIdentity::User { .. } | ResolvedIdentity::Invitation { .. }) => {
                Ok(())
            }
            Ok(ResolvedIdentity::Expired) => Err(tls::KeyRefusal::Expired),
            Ok(ResolvedIdentity::Revoked) => Err(tls::KeyRefusal::Revoked),
            Ok(ResolvedIdentity::Unknown) => Err(tls::KeyRefusal::Unknown),
            Err(error) => {
                warn!(%key, %error, "cannot look up a key");
                Err(tls::KeyRefusal::Unknown)
            }
        }
    }

    /// Returns the current holder of a key. Fails if the key was revoked or has expired since the handshake.
    pub(super) fn holder(&self, key: tls::PublicKey) -> Result<Requester, Status> {
        if self.is_cluster_key(key) {
            return Ok(Requester::Trusted(None));
        }
        self.resolve_key(to_state_key(key))
    }

    fn resolve_key(&self, public: PublicKey) -> Result<Requester, Status> {
        let deny = |reason: &str| Err(Status::permission_denied(reason));
        match self.identity(&public).map_err(|error| Status::internal(error.to_string()))? {
            ResolvedIdentity::Node { name, datanode } => Ok(Requester::Datanode { name: name.into(), node: datanode }),
            ResolvedIdentity::User { access_key, principal, acts_for } => {
                let key =
                    Some(UserKey { id: access_key.as_str().into(), public, acts_for, supergroup: self.supergroup()? });
                let name = Some(format!("the key {access_key}"));
                Ok(Requester::User(Arc::new(AuthenticatedUser { principal, name, key })))
            }
            ResolvedIdentity::Invitation { name } => Ok(Requester::Invited { name: name.into(), invitation: public }),
            ResolvedIdentity::Expired => deny("the invitation has expired; create another with ashlar admin invite"),
            ResolvedIdentity::Revoked => {
                deny("the key of this client has been revoked; an administrator can create another")
            }
            ResolvedIdentity::Unknown => deny("the cluster does not know the key of this client"),
        }
    }

    /// Returns whether a requester still has the identity and the rights with which its stream began.
    pub(in crate::rpc) fn is_current(&self, requester: &Requester) -> bool {
        let Some(key) = requester.user_key() else { return true };
        self.resolve_key(key.public).is_ok_and(|current| match (&current, requester) {
            (Requester::User(current), Requester::User(original)) => current == original,
            _ => false,
        })
    }
}

/// Converts a TLS key to the type that the replicated state uses.
fn to_state_key(key: tls::PublicKey) -> PublicKey {
    PublicKey::from_bytes(*key.as_bytes())
}
