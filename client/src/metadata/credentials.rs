//! The credentials with which a client authenticates to namenodes.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use nonpoison::RwLock;
use proto::LocalNamenode;
use tls::{ConnectError, Credentials, KeyPair, RpcConnector};
use tonic::transport::{Channel, Endpoint, Error};

/// The connector with the credentials of this process.
static PROCESS_CONNECTOR: RwLock<NamenodeConnector> = RwLock::new(NamenodeConnector { tls: None, local: None });

/// Sets the credentials of the process.
///
/// Like the uid of the process, they apply to every connection that does not specify its own.
pub fn use_credentials(credentials: &Credentials) {
    *PROCESS_CONNECTOR.write() = NamenodeConnector::new(credentials);
}

/// Adds the cluster's old key pair to the credentials of the process, for use while that key is being replaced.
///
/// It has no effect unless [`use_credentials`] was called before.
pub fn use_old_cluster_key(old: KeyPair) {
    let mut connector = PROCESS_CONNECTOR.write();
    connector.tls = connector.tls.take().map(|tls| tls.with_old_key(Some(old)));
}

/// Returns the key or TLS mismatch that caused a connection error, if any. Retrying does not resolve such errors.
pub(crate) fn refusal<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a ConnectError> {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.filter_map(|error| error.downcast_ref()).find(|error| {
        is_key_invalid(error)
            || matches!(
                error,
                ConnectError::UnknownKey { .. }
                    | ConnectError::WrongKey { .. }
                    | ConnectError::NoKeyAsked
                    | ConnectError::NotTls
            )
    })
}

/// Returns whether this client's key is revoked or expired, so that no member accepts it.
pub(crate) fn is_key_invalid(refusal: &ConnectError) -> bool {
    matches!(refusal, ConnectError::RevokedKey { .. } | ConnectError::ExpiredKey { .. })
}

/// Opens channels to namenodes: encrypted with credentials, and plain without.
#[derive(Debug, Clone)]
pub(crate) struct NamenodeConnector {
    tls: Option<RpcConnector>,
    /// The namenode in this process, whose metadata streams need no channel.
    local: Option<Arc<dyn LocalNamenode>>,
}

// The released `Client` has these traits. The local namenode only hands out streams, like a remote one.
impl UnwindSafe for NamenodeConnector {}
impl RefUnwindSafe for NamenodeConnector {}

impl NamenodeConnector {
    pub(crate) fn new(credentials: &Credentials) -> Self {
        Self { tls: Some(RpcConnector::new(credentials)), local: None }
    }

    pub(crate) fn with_local(self, namenode: Arc<dyn LocalNamenode>) -> Self {
        Self { local: Some(namenode), ..self }
    }

    pub(super) fn local(&self) -> Option<&dyn LocalNamenode> {
        self.local.as_deref()
    }

    pub(crate) const fn has_key(&self) -> bool {
        self.tls.is_some()
    }

    pub(crate) fn of_process() -> Self {
        PROCESS_CONNECTOR.read().clone()
    }

    pub(crate) async fn connect(&self, endpoint: &Endpoint) -> Result<Channel, Error> {
        match &self.tls {
            Some(connector) => endpoint.connect_with_connector(connector.clone()).await,
            None => endpoint.connect().await,
        }
    }
}
