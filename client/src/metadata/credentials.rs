//! The credentials with which a client authenticates to namenodes.

use nonpoison::RwLock;
use tls::{ConnectError, Credentials, KeyPair, RpcConnector};
use tonic::transport::{Channel, Endpoint, Error};

/// The connector with the credentials of this process.
static PROCESS_CONNECTOR: RwLock<NamenodeConnector> = RwLock::new(NamenodeConnector(None));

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
    let NamenodeConnector(connector) = &mut *PROCESS_CONNECTOR.write();
    *connector = connector.take().map(|connector| connector.with_old_key(Some(old)));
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
pub(crate) struct NamenodeConnector(Option<RpcConnector>);

impl NamenodeConnector {
    pub(crate) fn new(credentials: &Credentials) -> Self {
        Self(Some(RpcConnector::new(credentials)))
    }

    pub(crate) const fn has_key(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn of_process() -> Self {
        PROCESS_CONNECTOR.read().clone()
    }

    pub(crate) async fn connect(&self, endpoint: &Endpoint) -> Result<Channel, Error> {
        match &self.0 {
            Some(connector) => endpoint.connect_with_connector(connector.clone()).await,
            None => endpoint.connect().await,
        }
    }
}
