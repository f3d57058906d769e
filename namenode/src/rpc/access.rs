//! Who calls, and what that one may do.
//!
//! Every request passes [`Guarded`] before its handler. It compares the caller with the [table of methods](methods), and
//! hands the [`Requester`] on to it.
//!
//! Invariants, cited by tests:
//! 1. With `checked`, nobody acts for a user other than the one whom the kernel names, unless trusted.
//! 2. Nobody gets a group that the system does not list for that user.
//! 3. A method that the table does not have is refused.
//! 4. With `keys`, who has no key does nothing.
//! 5. A key does what it is for, and nothing from the moment on when it is revoked.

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
use namespace::command::Where;
use namespace::{Caller, QueryError, query};
use socket_owner::OwnerError;
use tls::{Accepted, PublicKey};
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
use crate::rpc::peer::{Peer, PeerIdentity};
use crate::settings::{Config, LocalAccess, Settings};
use crate::state::raft::Handle;
use crate::state::store::Store;

fn unidentified(error: &OwnerError) -> Arc<str> {
    let text = format!(
        "the namenode cannot identify the user: {error}; \
         local_access = \"trusted\" in [namenode] of every namenode turns the check off"
    );
    text.into()
}

/// For a client on this machine that does not use TLS.
const KEY_NEEDED: &str = "the namenodes require a key, and this client has none; use a configuration file with cluster_key \
                          and [credentials], such as the client.toml that ashlar init wrote";

const NO_LEADER: &str = "this namenode has no leader and cannot check whether the key is still valid; \
     try again, or use a configuration file with cluster.key";

/// Decides who callers are, by the configuration.
#[derive(Debug)]
pub(crate) struct AccessControl {
    mode: LocalAccess,
    /// Who has it may do everything.
    cluster_key: Option<PublicKey>,
    /// The same, while it is being replaced.
    old_key: Option<OldKey>,
    /// Uid 0, the user of this process, and those of the configuration.
    trusted: BTreeSet<u32>,
    users: LocalUsers,
    /// Has the supergroup.
    store: Arc<Store>,
    pub(super) refused: RefusedHosts,
}

impl AccessControl {
    pub(crate) fn new(config: &Config, store: Arc<Store>) -> Result<Self, String> {
        let mut trusted = trusted_users(&config.settings)?;
        trusted.extend([0, rustix::process::geteuid().as_raw()]);
        let cluster_key = config.credentials.as_ref().map(|credentials| credentials.cluster_key);
        let mode = config.settings.access.local_access;
        let old_key = config.old_key.as_ref().map(|old| OldKey::new(old.public()));
        Ok(Self {
            mode,
            cluster_key,
            old_key,
            trusted,
            users: LocalUsers::default(),
            store,
            refused: RefusedHosts::default(),
        })
    }

    /// Whether it matters which process has the other end of a connection without TLS.
    pub(super) fn is_checked(&self) -> bool {
        self.mode == LocalAccess::Checked
    }

    /// Returns whose process made a connection on this machine. Blocks for a moment. An error may be over at the next attempt.
    pub(super) fn identify(&self, stream: &TcpStream) -> io::Result<PeerIdentity> {
        match socket_owner::find(stream) {
            Ok(uid) => Ok(PeerIdentity::Process(uid)),
            Err(OwnerError::Io(error)) => Err(error),
            Err(error) => Ok(PeerIdentity::Unknown(unidentified(&error))),
        }
    }

    /// Returns what a connection proves by itself.
    pub(super) fn identity_without_lookup(&self, stream: &Accepted) -> PeerIdentity {
        match stream.client_key() {
            Some(key) => PeerIdentity::Key(key),
            None if self.mode == LocalAccess::Trusted => PeerIdentity::Unchecked,
            None => PeerIdentity::Unknown(KEY_NEEDED.into()),
        }
    }

    async fn requester(&self, peer: Option<&Peer>) -> Result<Requester, Status> {
        let uid = match peer.map(|peer| &peer.identity) {
            Some(PeerIdentity::Unchecked) => return Ok(Requester::Trusted(None)),
            Some(PeerIdentity::Process(uid)) => *uid,
            Some(PeerIdentity::Key(key)) => return self.holder(*key),
            Some(PeerIdentity::Unknown(reason)) => return Ok(Requester::Unidentified(Arc::clone(reason))),
            None => return Ok(Requester::Unidentified("unknown connection".into())),
        };
        if self.trusted.contains(&uid) {
            return Ok(Requester::Trusted(Some(uid)));
        }
        self.users.find(uid).await.map(Requester::User).map_err(|error| {
            warn!(uid, %error, "cannot look up the groups of a user");
            // Clients try again.
            Status::unavailable(format!("cannot look up the groups of uid {uid}: {error}"))
        })
    }

    /// Returns who sends a request, if that one may call the method.
    async fn admit(&self, method: &str, peer: Option<&Peer>, has_leader: bool) -> Result<Requester, Status> {
        let requester = self.requester(peer).await?;
        // Invariant 3.
        let Some(needed) = permission(method) else {
            return Err(Status::unimplemented(format!("unknown method {method}")));
        };
        let supergroup = if needed == Permission::Superuser { self.supergroup()? } else { None };
        requester.check(needed, supergroup).map_err(|reason| {
            debug!(method, reason, "request refused");
            Status::permission_denied(reason)
        })?;
        // Invariant 5: a member that is cut off has not heard of a revocation.
        if needed == Permission::Superuser && requester.has_key() && !has_leader {
            return Err(Status::unavailable(NO_LEADER));
        }
        Ok(requester)
    }

    pub(super) fn is_superuser(&self, user: &AuthenticatedUser) -> Result<bool, Status> {
        Ok(user.is_superuser(self.supergroup()?))
    }

    /// Refuses a user who is neither a superuser nor the owner of what is at a path.
    pub(super) fn check_owner(&self, user: &AuthenticatedUser, path: &[u8]) -> Result<(), Status> {
        if self.is_superuser(user)? {
            return Ok(());
        }
        let place = Where { base: InodeId::ROOT, path: path.to_vec() };
        let caller = Caller::of_query(&*self.store, Some(&user.principal)).map_err(QueryError::View);
        match caller.and_then(|caller| query::stat(&*self.store, caller, &place)) {
            Ok(found) if found.uid == user.principal.uid => Ok(()),
            Ok(_) => Err(Status::permission_denied(format!("{user} is not its owner; {}", user.way_out()))),
            Err(QueryError::Refused(error)) => Err(Status::invalid_argument(error.to_string())),
            Err(QueryError::View(error)) => Err(Status::internal(error.to_string())),
        }
    }

    fn supergroup(&self) -> Result<Option<u32>, Status> {
        query::supergroup(&*self.store).map_err(|error| Status::internal(error.to_string()))
    }
}

/// Returns the uids of the users that the configuration trusts.
pub(crate) fn trusted_users(settings: &Settings) -> Result<BTreeSet<u32>, String> {
    let uids = settings.access.trusted_users.iter().map(|user| users::uid_of(user));
    uids.collect::<Result<_, _>>().map_err(|error| format!("trusted_users: {error}"))
}

/// A service behind the check of its callers.
#[derive(Debug, Clone)]
pub(super) struct Guarded<S> {
    pub(super) access: Arc<AccessControl>,
    pub(super) raft: Handle,
    pub(super) inner: S,
}

impl<S> Service<http::Request<Body>> for Guarded<S>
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
        // The one that is ready takes the request; its clone may have to wait first.
        let next = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, next);
        let access = Arc::clone(&self.access);
        let has_leader = self.raft.leadership().leader != 0;
        Box::pin(async move {
            let method = request.uri().path();
            let peer = request.extensions().get::<Peer>();
            match access.admit(method, peer, has_leader).await {
                Ok(requester) => {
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
