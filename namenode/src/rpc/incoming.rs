//! Accepts connections and identifies their peers before the services see them.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;

use futures::{Stream, StreamExt as _};
use tls::{AcceptError, AcceptedStream, Acceptor};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;
use tracing::{debug, warn};

use super::access::{AccessControl, ConnectionGuard};
use super::login_connections::{LoginConnections, LoginPermit};
use super::refusals::RefusalLog;
use super::reserve::ReserveTerm;
use crate::audit::AuditLog;
use crate::rpc::peer::RpcPeer;

/// The maximum number of concurrent user lookups.
const MAX_LOOKUPS: usize = 16;

/// An accepted connection with the identity of its peer.
#[derive(Debug)]
pub(super) struct IdentifiedConnection {
    stream: AcceptedStream,
    peer: RpcPeer,
    _old_key: Option<ConnectionGuard>,
    /// The permit of a connection that may only sign in.
    login: Option<LoginPermit>,
    reserve: Option<ReserveTerm>,
}

impl IdentifiedConnection {
    /// Returns the stream, or an error if its time for signing in, or in the reserve, is over.
    fn open_stream(&mut self, context: &mut Context<'_>) -> io::Result<Pin<&mut AcceptedStream>> {
        let has_expired = self.login.as_mut().is_some_and(|permit| permit.has_expired(context))
            || self.reserve.as_mut().is_some_and(|term| term.has_expired(context));
        match has_expired {
            true => Err(io::ErrorKind::TimedOut.into()),
            false => Ok(Pin::new(&mut self.stream)),
        }
    }
}

impl Connected for IdentifiedConnection {
    type ConnectInfo = RpcPeer;

    fn connect_info(&self) -> RpcPeer {
        self.peer.clone()
    }
}

impl AsyncRead for IdentifiedConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.open_stream(context)?.poll_read(context, buffer)
    }
}

impl AsyncWrite for IdentifiedConnection {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.open_stream(context)?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.open_stream(context)?.poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.open_stream(context)?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.open_stream(context)?.poll_shutdown(context)
    }
}

/// Accepts and identifies connections until the returned stream is dropped.
pub(super) fn accept(
    listener: tls::Listener,
    acceptor: Option<Acceptor>,
    access: Arc<AccessControl>,
    audit: Arc<AuditLog>,
) -> impl Stream<Item = Result<IdentifiedConnection, Infallible>> + Send + Unpin {
    let refusals = Arc::new(RefusalLog::new(audit));
    let logins = Arc::new(LoginConnections::default());
    let identify_peer = move |(address, accept_result)| {
        identify(address, accept_result, Arc::clone(&access), Arc::clone(&refusals), Arc::clone(&logins))
    };
    let connections = tls::incoming(listener, acceptor).map(identify_peer).buffer_unordered(MAX_LOOKUPS);
    Box::pin(connections.filter_map(async |connection| connection.map(Ok)))
}

async fn identify(
    address: SocketAddr,
    accept_result: Result<AcceptedStream, AcceptError>,
    access: Arc<AccessControl>,
    refusals: Arc<RefusalLog>,
    logins: Arc<LoginConnections>,
) -> Option<IdentifiedConnection> {
    let (identity, stream) = match accept_result {
        Ok(AcceptedStream::Plain(stream)) if !address.ip().to_canonical().is_loopback() => {
            drop(stream);
            refusals.record(address, "it comes from another machine and is not encrypted".to_owned()).await;
            return None;
        }
        Ok(AcceptedStream::Plain(stream)) if access.is_checked() => {
            // The lookup can be slow, and must not delay other connections.
            let access = Arc::clone(&access);
            let lookup_result = tokio::task::spawn_blocking(move || (access.identify(&stream), stream)).await;
            match lookup_result {
                Ok((Ok(identity), stream)) => (identity, AcceptedStream::Plain(stream)),
                Ok((Err(error), _)) => {
                    warn!(%address, %error, "connection closed: cannot look up its user");
                    return None;
                }
                // The runtime is shutting down.
                Err(_) => return None,
            }
        }
        Ok(stream) => (access.identity_without_lookup(&stream), stream),
        Err(error @ AcceptError::Refused { .. }) => {
            access.refused.record(address.ip(), None, &error.to_string(), Instant::now());
            refusals.record(address, error.to_string()).await;
            return None;
        }
        Err(error @ AcceptError::Tls(_)) => {
            let reason = format!("it may not have the current cluster key ({error})");
            access.refused.record(address.ip(), None, &reason, Instant::now());
            return None;
        }
        Err(error) => {
            debug!(%address, %error, "connection lost during setup");
            return None;
        }
    };
    let login = stream.is_login().then(|| logins.admit(address.ip()));
    if matches!(login, Some(None)) {
        refusals.record(address, "too many connections are signing in".to_owned()).await;
        return None;
    }
    let reserve = ReserveTerm::begin();
    Some(IdentifiedConnection {
        login: login.flatten(),
        _old_key: access.track_old_key(address.ip(), &stream),
        stream,
        peer: RpcPeer { address, identity, reserve: reserve.as_ref().map(|term| term.mark.clone()) },
        reserve,
    })
}
