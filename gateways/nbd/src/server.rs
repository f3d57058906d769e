//! The server, which accepts connections until it is shut down or loses its lease.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_recursion::async_recursion as boxed;
use client::Client;
use socket_owner::OwnerError;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{debug, info, warn};
use types::Path;

use crate::crash_record::CrashRecords;
use crate::disk::DiskContext;
use crate::error::ServerError;
use crate::exports::Exports;
use crate::listener::{AcceptedSocket, ListenAddress, NbdListener};
use crate::negotiation::{Negotiation, SelectedExport};
use crate::transmission;

const MAX_CONNECTIONS: usize = 64;
/// The maximum number of excess connections that negotiate only to receive an error. Further ones are closed.
const MAX_REFUSED_CONNECTIONS: usize = 64;
/// The pause after a failed `accept`, which fails again at once if file descriptors have run out.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// The timeout for closing a TLS stream.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// The settings of a [`NbdServer`].
#[derive(Debug)]
pub struct ServerSettings {
    /// The file to serve, or the directory whose files are served.
    pub path: Path,
    pub listen: ListenAddress,
    pub read_only: bool,
    /// Wait for the lock of a single file, instead of failing.
    pub wait: bool,
    /// The time after which a request fails.
    pub timeout: Duration,
    /// If set, clients must use TLS.
    pub tls: Option<ServerConfig>,
    /// Whether `tls` requires client certificates. Otherwise, only local users can connect.
    pub authenticates_clients: bool,
}

/// An NBD server that is listening.
#[derive(Debug)]
pub struct NbdServer {
    listener: NbdListener,
    address: ListenAddress,
    exports: Arc<Exports>,
    tls: Option<Arc<ServerConfig>>,
    authenticates_clients: bool,
    fenced: CancellationToken,
}

impl NbdServer {
    /// Opens the exports and listens. Closing `client` releases whatever a failed start has locked.
    #[boxed]
    pub async fn start(client: &Client, settings: ServerSettings) -> Result<Self, ServerError> {
        let ServerSettings { path, listen, read_only, wait, timeout, tls, authenticates_clients } = settings;
        let authenticates_clients = authenticates_clients && tls.is_some();
        check_address(&listen, authenticates_clients)?;
        let fenced = CancellationToken::new();
        let context =
            DiskContext { client: client.with_op_timeout(timeout), read_only, timeout, fenced: fenced.clone() };
        let records = CrashRecords::new(client.cluster(), &listen);
        let exports = Arc::new(Exports::open(context, records, path, wait).await?);
        let (listener, address) =
            NbdListener::bind(&listen).await.map_err(|source| ServerError::Listen { address: listen, source })?;
        Ok(Self { listener, address, exports, tls: tls.map(Arc::new), authenticates_clients, fenced })
    }

    /// Returns the address on which the server listens.
    pub fn address(&self) -> &ListenAddress {
        &self.address
    }

    /// Serves until `shutdown` resolves or the server is fenced. Then it stores the buffered writes and releases its locks.
    pub async fn run(self, shutdown: impl Future<Output = ()>) -> Result<(), ServerError> {
        let stop = self.fenced.child_token();
        let connections = TaskTracker::new();
        tokio::select! {
            () = shutdown => stop.cancel(),
            () = stop.cancelled() => {}
            () = self.accept(&connections, &stop) => {}
        }
        drop(self.listener);
        connections.close();
        connections.wait().await;
        let is_complete = self.exports.close().await;
        match (self.fenced.is_cancelled(), is_complete) {
            (true, _) => Err(ServerError::Fenced),
            (false, false) => Err(ServerError::WritesLost),
            (false, true) => Ok(()),
        }
    }

    #[boxed]
    async fn accept(&self, connections: &TaskTracker, stop: &CancellationToken) {
        let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        loop {
            let accepted = match self.listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                    continue;
                }
            };
            let admission = match &accepted {
                AcceptedSocket::Tcp(stream) if !self.authenticates_clients => {
                    check_owner(socket_owner::find(stream), rustix::process::geteuid().as_raw())
                }
                AcceptedSocket::Tcp(_) | AcceptedSocket::Unix(_) => Ok(()),
            };
            let permit = admission.and_then(|()| {
                let reason = || format!("the limit of {MAX_CONNECTIONS} connections is reached");
                permits
                    .clone()
                    .try_acquire_owned()
                    .map_err(|_| reason())
                    .inspect_err(|reason| warn!(reason, "connection refused"))
            });
            if permit.is_err() && connections.len() >= MAX_CONNECTIONS + MAX_REFUSED_CONNECTIONS {
                continue;
            }
            let exports = self.exports.clone();
            let tls = self.tls.clone().map(TlsAcceptor::from);
            let stop = stop.clone();
            connections.spawn(async move {
                let negotiation =
                    Negotiation::new(permit.as_ref().map(|_| &*exports).map_err(String::clone), tls, &stop);
                match serve(negotiation, accepted, &exports, &stop).await {
                    Ok(()) => {}
                    Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                        debug!("the client closed the connection")
                    }
                    Err(error) => info!(%error, "connection ended"),
                }
            });
        }
    }
}

async fn serve(
    negotiation: Negotiation<'_>,
    accepted: AcceptedSocket,
    exports: &Exports,
    stop: &CancellationToken,
) -> io::Result<()> {
    let peer = Arc::new(accepted.peer()?);
    let Some(selected) = negotiation.run(accepted.into_connection()).await? else { return Ok(()) };
    let SelectedExport { mut stream, attachment, capabilities, confirmation } = selected;
    let served = transmission::serve(&mut stream, &confirmation, &attachment.served, &peer, capabilities, stop).await;
    // A client that waits for the end of the connection then finds its writes stored.
    exports.detach(attachment, stop).await;
    drop(tokio::time::timeout(SHUTDOWN_TIMEOUT, stream.shutdown()).await);
    served
}

/// Refuses an address that other hosts can reach, unless clients are authenticated.
fn check_address(listen: &ListenAddress, authenticates_clients: bool) -> Result<(), ServerError> {
    if let ListenAddress::Tcp(address) = *listen
        && !address.ip().is_loopback()
        && !authenticates_clients
    {
        return Err(ServerError::Unauthenticated(address));
    }
    Ok(())
}

/// Admits only root and the user of this process, because any local user can reach a loopback port.
fn check_owner(owner: Result<u32, OwnerError>, server_uid: u32) -> Result<(), String> {
    match owner {
        Ok(uid) if uid == 0 || uid == server_uid => Ok(()),
        Ok(uid) => Err(format!(
            "user {uid} may not use the server of user {server_uid}; use a Unix socket or client certificates"
        )),
        Err(error) => Err(format!("cannot identify the user: {error}; use a Unix socket or client certificates")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn public_address_needs_client_certificates() {
        for (text, is_local) in [
            ("127.0.0.1:1", true),
            ("[::1]:1", true),
            ("./disk.sock", true),
            ("0.0.0.0:1", false),
            ("[::]:1", false),
            ("192.0.2.1:1", false),
        ] {
            let address = text.parse().expect("an address");
            assert_eq!(check_address(&address, false).is_ok(), is_local, "{text}");
            assert!(check_address(&address, true).is_ok(), "{text}");
        }
    }

    #[test]
    fn loopback_admits_only_root_and_the_same_user() {
        assert_eq!([0, 1000, 1001].map(|uid| check_owner(Ok(uid), 1000).is_ok()), [true, true, false]);
        assert!(check_owner(Ok(1000), 0).is_err());
        assert!(check_owner(Err(OwnerError::Unlisted), 0).is_err());
    }
}
