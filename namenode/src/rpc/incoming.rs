//! Connections on their way from the listener to the services.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;

use futures::{Stream, StreamExt as _};
use tls::{AcceptError, Accepted, Acceptor};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;
use tracing::{debug, warn};

use super::access::{AccessControl, ConnectionGuard};
use super::refusals::RefusalLog;
use crate::audit::AuditLog;
use crate::rpc::peer::Peer;

/// Connections whose users are looked up at a time.
const LOOKUPS: usize = 16;

/// A connection whose other end is known.
#[derive(Debug)]
pub(super) struct Connection {
    stream: Accepted,
    peer: Peer,
    _old_key: Option<ConnectionGuard>,
}

impl Connected for Connection {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

/// Accepts connections until the stream is dropped, each with what is known of its other end.
pub(super) fn accept(
    listener: tls::Listener,
    acceptor: Option<Acceptor>,
    access: Arc<AccessControl>,
    audit: Arc<AuditLog>,
) -> impl Stream<Item = Result<Connection, Infallible>> + Send + Unpin {
    let refusals = Arc::new(RefusalLog::new(audit));
    let identified = move |(address, accepted)| identify(address, accepted, Arc::clone(&access), Arc::clone(&refusals));
    let connections = tls::incoming(listener, acceptor).map(identified).buffer_unordered(LOOKUPS);
    Box::pin(connections.filter_map(async |connection| connection.map(Ok)))
}

async fn identify(
    address: SocketAddr,
    accepted: Result<Accepted, AcceptError>,
    access: Arc<AccessControl>,
    refusals: Arc<RefusalLog>,
) -> Option<Connection> {
    let (identity, stream) = match accepted {
        Ok(Accepted::Plain(stream)) if !address.ip().to_canonical().is_loopback() => {
            drop(stream);
            refusals.record(address, "it comes from another machine and is not encrypted".to_owned()).await;
            return None;
        }
        Ok(Accepted::Plain(stream)) if access.is_checked() => {
            // Looking up a user may take a while, and others should not wait for it.
            let access = Arc::clone(&access);
            let identified = tokio::task::spawn_blocking(move || (access.identify(&stream), stream)).await;
            match identified {
                Ok((Ok(identity), stream)) => (identity, Accepted::Plain(stream)),
                Ok((Err(error), _)) => {
                    warn!(%address, %error, "connection closed: cannot look up its user");
                    return None;
                }
                // The process ends.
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
    Some(Connection { _old_key: access.track_old_key(address.ip(), &stream), stream, peer: Peer { address, identity } })
}
