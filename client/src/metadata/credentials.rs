//! The credentials with which a client authenticates to namenodes.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use nonpoison::RwLock;
use proto::LocalNamenode;
use tls::{ConnectError, Credentials, KeyPair, RpcConnector};
use tonic::transport::{Channel, Endpoint};

use crate::metadata::login::{Login, LoginError};

/// The connector with the credentials of this process.
static PROCESS_CONNECTOR: RwLock<NamenodeConnector> = RwLock::new(NamenodeConnector::with_proof(Proof::None));

/// Sets the credentials of the process.
///
/// Like the uid of the process, they apply to every connection that does not specify its own.
pub fn use_credentials(credentials: &Credentials) {
    *PROCESS_CONNECTOR.write() = NamenodeConnector::new(credentials);
}

/// Sets a login as the credentials of the process, like [`use_credentials`].
pub fn use_login(login: &Login) {
    *PROCESS_CONNECTOR.write() = NamenodeConnector::with_login(login);
}

/// Adds the cluster's old key pair to the credentials of the process, for use while that key is being replaced.
///
/// It has no effect unless [`use_credentials`] was called before.
pub fn use_old_cluster_key(old: KeyPair) {
    if let Proof::Key(connector) = &mut PROCESS_CONNECTOR.write().proof {
        *connector = connector.clone().with_old_key(Some(old));
    }
}

/// The reason why a channel to a namenode was not opened.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChannelError {
    #[error(transparent)]
    Transport(#[from] tonic::transport::Error),
    /// The client has no login, or one that the member refuses, and cannot get another.
    #[error(transparent)]
    Login(#[from] LoginError),
    /// The member may not have applied the last renewal yet.
    #[error("refuses the login of this client")]
    LoginRefused,
    #[error("it offers no single sign-on, so this client needs a key from `ashlar admin key create --client-file`")]
    NoSignOn,
}

impl ChannelError {
    fn handshake_error(&self) -> Option<&ConnectError> {
        let first: &(dyn std::error::Error + 'static) = self;
        std::iter::successors(Some(first), |error| error.source()).find_map(|error| error.downcast_ref())
    }

    /// Returns whether this client's key is revoked or expired, so that no member accepts it.
    pub(crate) fn is_key_invalid(&self) -> bool {
        matches!(self.handshake_error(), Some(ConnectError::RevokedKey { .. } | ConnectError::ExpiredKey { .. }))
    }

    fn is_key_refused(&self) -> bool {
        self.is_key_invalid() || matches!(self.handshake_error(), Some(ConnectError::UnknownKey { .. }))
    }
}

/// Describes the key or TLS mismatch that caused a connection error, if any. Retrying does not resolve such errors.
pub(crate) fn refusal(error: &ChannelError) -> Option<impl std::fmt::Display + use<>> {
    if matches!(error, ChannelError::Login(_) | ChannelError::NoSignOn) {
        return Some(error.to_string());
    }
    let cause = error.handshake_error()?;
    let is_mismatch = matches!(cause, ConnectError::WrongKey { .. } | ConnectError::NoKeyAsked | ConnectError::NotTls);
    (is_mismatch || error.is_key_refused()).then(|| cause.to_string())
}

/// The way in which a client proves its identity.
#[derive(Debug, Clone)]
enum Proof {
    /// Connections are plain.
    None,
    Key(RpcConnector),
    Login(Login),
    /// Connections can only sign a key in and out.
    SignIn(RpcConnector),
}

/// Opens channels to namenodes: encrypted with credentials, and plain without.
#[derive(Debug, Clone)]
pub(crate) struct NamenodeConnector {
    proof: Proof,
    /// The namenode in this process, whose metadata streams need no channel.
    local: Option<Arc<dyn LocalNamenode>>,
}

// The released `Client` has these traits. The local namenode only hands out streams, like a remote one.
impl UnwindSafe for NamenodeConnector {}
impl RefUnwindSafe for NamenodeConnector {}

impl NamenodeConnector {
    const fn with_proof(proof: Proof) -> Self {
        Self { proof, local: None }
    }

    pub(crate) fn new(credentials: &Credentials) -> Self {
        Self::with_proof(Proof::Key(RpcConnector::new(credentials)))
    }

    pub(crate) fn with_login(login: &Login) -> Self {
        Self::with_proof(Proof::Login(login.clone()))
    }

    pub(crate) fn for_sign_in(credentials: &Credentials) -> Self {
        Self::with_proof(Proof::SignIn(RpcConnector::for_login(credentials)))
    }

    pub(crate) fn with_local(self, namenode: Arc<dyn LocalNamenode>) -> Self {
        Self { local: Some(namenode), ..self }
    }

    pub(super) fn local(&self) -> Option<&dyn LocalNamenode> {
        self.local.as_deref()
    }

    pub(crate) const fn login(&self) -> Option<&Login> {
        if let Proof::Login(login) = &self.proof { Some(login) } else { None }
    }

    pub(crate) const fn has_key(&self) -> bool {
        !matches!(self.proof, Proof::None)
    }

    pub(crate) fn of_process() -> Self {
        PROCESS_CONNECTOR.read().clone()
    }

    pub(crate) async fn connect(&self, endpoint: &Endpoint) -> Result<Channel, ChannelError> {
        match &self.proof {
            Proof::None => Ok(endpoint.connect().await?),
            Proof::Key(connector) => connect_tls(endpoint, connector.clone()).await,
            Proof::Login(login) => Box::pin(connect_with_login(endpoint, login)).await,
            Proof::SignIn(connector) => match connect_tls(endpoint, connector.clone()).await {
                Err(error) if error.is_key_refused() => Err(ChannelError::NoSignOn),
                result => result,
            },
        }
    }
}

async fn connect_tls(endpoint: &Endpoint, connector: RpcConnector) -> Result<Channel, ChannelError> {
    Ok(endpoint.connect_with_connector(connector).await?)
}

/// Connects with the key of a login. After a refusal, it renews the login and tries once more.
async fn connect_with_login(endpoint: &Endpoint, login: &Login) -> Result<Channel, ChannelError> {
    let grant = login.current().await?;
    match connect_tls(endpoint, RpcConnector::new(&grant.credentials)).await {
        Err(error) if error.is_key_refused() => {}
        result => return result,
    }
    let grant = login.renew(Some(grant)).await?;
    match connect_tls(endpoint, RpcConnector::new(&grant.credentials)).await {
        Err(error) if error.is_key_refused() => Err(ChannelError::LoginRefused),
        result => result,
    }
}
