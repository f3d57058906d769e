//! Authenticates and authorizes the callers of RPC methods.
//!
//! Every request passes [`AccessGuard`], which checks the caller against the [table of methods](methods) and attaches
//! the [`Requester`] for the handler.
//!
//! Invariants, cited by tests:
//! 1. With `checked`, an untrusted caller acts only as the user that the kernel reports for its socket.
//! 2. A caller gets only the groups that the system lists for its user.
//! 3. A method that is not in the table is refused.
//! 4. With `keys`, a caller without a key can do nothing, and one whose key is not valid can only sign in.
//! 5. A key grants only the rights of its kind, and none once it is revoked.

mod keys;
mod methods;
mod old_key;
mod refused_hosts;
pub(super) mod requester;
#[cfg(test)]
mod tests;
mod users;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;

use futures::future::BoxFuture;
use namespace::command::PathRef;
use namespace::{AccessContext, QueryError, query};
use socket_owner::OwnerError;
use tls::{AcceptedStream, PublicKey};
use tokio::net::TcpStream;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tracing::{debug, warn};
use types::InodeId;

use self::methods::{Permission, permission};
pub(super) use self::old_key::ConnectionGuard;
use self::old_key::OldKey;
use self::refused_hosts::RefusedHosts;
pub(super) use self::requester::Requester;
use self::users::{AuthenticatedUser, LocalUsers};
use crate::clock::WallClock;
use crate::rpc::peer::{PeerIdentity, RpcPeer};
use crate::settings::{LocalAccess, NamenodeConfig, NamenodeSettings};
use crate::state::raft::RaftHandle;
use crate::state::store::StateStore;

fn unidentified_message(error: &OwnerError) -> Arc<str> {
    let text = format!(
        "the namenode cannot identify the user: {error}; \
         local_access = \"trusted\" in [namenode] of every namenode turns the check off"
    );
    text.into()
}

/// The error for a local client that connects without TLS when keys are required.
const KEY_REQUIRED: &str = "the namenodes require a key, and this client has none; use a configuration file with cluster_key \
                          and [credentials], such as the client.toml that ashlar init wrote";

const NO_LEADER: &str = "this namenode has no leader and cannot check whether the key is still valid; \
     try again, or use a configuration file with cluster.key";

/// Identifies callers and checks their permissions.
#[derive(Debug)]
pub(crate) struct AccessControl {
    mode: LocalAccess,
    /// The cluster key, whose holders may call every method.
    cluster_key: Option<PublicKey>,
    /// The previous cluster key, which keeps its rights during a rotation.
    old_key: Option<OldKey>,
    /// The trusted uids: 0, the user of this process, and the configured ones.
    trusted_uids: BTreeSet<u32>,
    users: LocalUsers,
    /// The state, from which keys and the supergroup are read.
    store: Arc<StateStore>,
    wall_clock: Arc<WallClock>,
    pub(super) refused: RefusedHosts,
}

impl AccessControl {
    pub(crate) fn new(
        config: &NamenodeConfig,
        store: Arc<StateStore>,
        wall_clock: Arc<WallClock>,
    ) -> Result<Self, String> {
        let mut trusted_uids = trusted_users(&config.settings)?;
        trusted_uids.extend([0, rustix::process::geteuid().as_raw()]);
        let cluster_key = config.credentials.as_ref().map(|credentials| credentials.cluster_key);
        let mode = config.settings.access.local_access;
        let old_key = config.old_key.as_ref().map(|key_pair| OldKey::new(key_pair.public()));
        Ok(Self {
            mode,
            cluster_key,
            old_key,
            trusted_uids,
            users: LocalUsers::default(),
            store,
            wall_clock,
            refused: RefusedHosts::default(),
        })
    }

    /// Returns whether the user of a connection without TLS must be looked up.
    pub(super) fn is_checked(&self) -> bool {
        self.mode == LocalAccess::Checked
    }

    /// Returns the user whose process owns a local connection. Blocks briefly. Errors may be transient.
    pub(super) fn identify(&self, stream: &TcpStream) -> io::Result<PeerIdentity> {
        match socket_owner::find(stream) {
            Ok(uid) => Ok(PeerIdentity::Process(uid)),
            Err(OwnerError::Io(error)) => Err(error),
            Err(error) => Ok(PeerIdentity::Unknown(unidentified_message(&error))),
        }
    }

    /// Returns the identity of a peer whose socket owner is not looked up: its client key if it presented one,
    /// otherwise `Unchecked` with `local_access = "trusted"`, and `Unknown` (a key is required) in the other modes.
    ///
    /// If [`Self::is_checked`] holds, use [`Self::identify`] for a local connection without TLS.
    pub(super) fn identity_without_lookup(&self, stream: &AcceptedStream) -> PeerIdentity {
        match stream.client_key() {
            Some(key) if stream.is_login() => PeerIdentity::LoginKey(key),
            Some(key) => PeerIdentity::Key(key),
            None if self.mode == LocalAccess::Trusted => PeerIdentity::Unchecked,
            None => PeerIdentity::Unknown(KEY_REQUIRED.into()),
        }
    }

    /// Returns the identity that this process proves on its connections: the cluster key, or else its user.
    pub(super) fn own_identity(&self) -> PeerIdentity {
        self.cluster_key.map_or_else(|| PeerIdentity::Process(rustix::process::geteuid().as_raw()), PeerIdentity::Key)
    }

    async fn requester(&self, peer: Option<&RpcPeer>) -> Result<Requester, Status> {
        let uid = match peer.map(|peer| &peer.identity) {
            Some(PeerIdentity::Unchecked) => return Ok(Requester::Trusted(None)),
            Some(PeerIdentity::Process(uid)) => *uid,
            Some(PeerIdentity::Key(key)) => return self.holder(*key),
            Some(PeerIdentity::LoginKey(key)) => return Ok(Requester::SigningIn(keys::to_state_key(*key))),
            Some(PeerIdentity::Unknown(reason)) => return Ok(Requester::Unidentified(Arc::clone(reason))),
            None => return Ok(Requester::Unidentified("unknown connection".into())),
        };
        if self.trusted_uids.contains(&uid) {
            return Ok(Requester::Trusted(Some(uid)));
        }
        self.users.find(uid).await.map(Requester::User).map_err(|error| {
            warn!(uid, %error, "cannot look up the groups of a user");
            // Clients retry on this status.
            Status::unavailable(format!("cannot look up the groups of uid {uid}: {error}"))
        })
    }

    /// Returns the requester, or an error if it may not call the method.
    pub(super) async fn admit(
        &self,
        method: &str,
        peer: Option<&RpcPeer>,
        has_leader: bool,
    ) -> Result<Requester, Status> {
        let requester = self.requester(peer).await?;
        // Unknown methods are refused (invariant 3).
        let Some(required) = permission(method) else {
            return Err(Status::unimplemented(format!("unknown method {method}")));
        };
        let supergroup = if required == Permission::Superuser { self.supergroup()? } else { None };
        requester.check(required, supergroup).map_err(|reason| {
            debug!(method, reason, "request refused");
            Status::permission_denied(reason)
        })?;
        // A member without a leader may have missed a revocation (invariant 5).
        if required == Permission::Superuser && requester.has_key() && !has_leader {
            return Err(Status::unavailable(NO_LEADER));
        }
        Ok(requester)
    }

    pub(super) fn is_superuser(&self, user: &AuthenticatedUser) -> Result<bool, Status> {
        Ok(user.is_superuser(self.supergroup()?))
    }

    /// Fails unless the user is a superuser or owns `path`.
    pub(super) fn check_owner(&self, user: &AuthenticatedUser, path: &[u8]) -> Result<(), Status> {
        if self.is_superuser(user)? {
            return Ok(());
        }
        let place = PathRef { base: InodeId::ROOT, path: path.to_vec() };
        let caller = AccessContext::of_query(&*self.store, Some(&user.principal)).map_err(QueryError::View);
        match caller.and_then(|caller| query::stat(&*self.store, caller, &place)) {
            Ok(attributes) if attributes.uid == user.principal.uid => Ok(()),
            Ok(_) => Err(Status::permission_denied(format!("{user} is not its owner; {}", user.remedy()))),
            Err(QueryError::Refused(error)) => Err(Status::invalid_argument(error.to_string())),
            Err(QueryError::View(error)) => Err(Status::internal(error.to_string())),
        }
    }

    fn supergroup(&self) -> Result<Option<u32>, Status> {
        query::supergroup(&*self.store).map_err(|error| Status::internal(error.to_string()))
    }
}

/// Returns the uids of the users that the configuration trusts.
pub(crate) fn trusted_users(settings: &NamenodeSettings) -> Result<BTreeSet<u32>, String> {
    let uids = settings.access.trusted_users.iter().map(|user| users::uid_of(user));
    uids.collect::<Result<_, _>>().map_err(|error| format!("trusted_users: {error}"))
}

/// Middleware that authorizes each request before the inner service handles it.
#[derive(Debug, Clone)]
pub(super) struct AccessGuard<S> {
    pub(super) access: Arc<AccessControl>,
    pub(super) raft: RaftHandle,
    pub(super) inner: S,
}

impl<S> Service<http::Request<Body>> for AccessGuard<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>> + Clone + Send + 'static,
    S::Future: Send,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<S::Response, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        // Use the instance that was polled ready; its clone may not be ready.
        let next = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, next);
        let access = Arc::clone(&self.access);
        let has_leader = self.raft.leadership().leader != 0;
        Box::pin(async move {
            let method = request.uri().path();
            let peer = request.extensions().get::<RpcPeer>();
            match access.admit(method, peer, has_leader).await {
                Ok(requester) => {
                    if let Some(reserve) = peer.and_then(|peer| peer.reserve.as_ref())
                        && matches!(permission(method), Some(Permission::Datanode | Permission::Namenode))
                    {
                        reserve.keep();
                    }
                    request.extensions_mut().insert(requester);
                    inner.call(request).await
                }
                Err(status) => {
                    if let Some(peer) = peer.filter(|_| permission(method) == Some(Permission::Datanode)) {
                        access.refused.record(peer.address.ip(), None, status.message(), Instant::now());
                    }
                    Ok(status.into_http())
                }
            }
        })
    }
}
