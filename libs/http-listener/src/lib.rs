//! Connection handling for all of Ashlar's HTTP servers: TLS, connection limits, timeouts and graceful shutdown. The
//! caller supplies the request handler.
//!
//! Invariants, cited by tests:
//! 1. Open connections never exceed the limits. Those over the per-address limit are closed at once; those over the
//!    total limit wait.
//! 2. A connection is closed if request headers take too long, or if it is idle for too long. Between requests only the
//!    idle timeout applies.
//! 3. Shutdown waits a bounded time for requests in flight.
//! 4. An accept error, such as running out of descriptors, does not stop the server.
//! 5. A request that expects `100 Continue` gets it, even if its body is empty.
//! 6. A certificate is reloaded without a restart when its files change. Unusable files are ignored.
//! 7. A user cannot keep the last connections open between requests, if the handler assigns connections to users.

mod certificate;
mod credentials;
mod head;
mod idle;
mod interim;
mod networks;
mod pace;
mod peer;
mod reload;
mod server;
mod slots;

use std::convert::Infallible;
use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, Request, Response};
use hyper::body::{Body, Incoming};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{debug, warn};

use crate::head::{HeadTimer, ReadCount};
use crate::idle::IdleTimeoutStream;
use crate::interim::{InterimRequest, InterimStream};
use crate::slots::ConnectionTable;

pub use certificate::{TlsError, TlsSettings};
pub use credentials::basic_credentials;
pub use descriptors::DescriptorUse;
pub use networks::Networks;
pub use pace::{BodyError, MinBodyRate, PacedBody};
pub use peer::{HttpPeer, TlsSession, authority, is_forwarded};
pub use reload::{CertificateStatus, ServerCertificate};
pub use server::{HttpListener, HttpServer, TLS_HANDSHAKE};
pub use slots::ConnectionSlot;

/// The maximum total size of a request's header names and values, in bytes. S3 allows 8 KiB, a quarter of it for user
/// metadata.
pub const MAX_HEADERS: u32 = 16 << 10;
/// The maximum number of headers in a request.
const MAX_HEADER_COUNT: usize = 128;
/// The size of the HTTP/1 read buffer. Handlers hold several per upload, so with hyper's default of 400 KiB a few
/// hundred uploads would take a gigabyte.
const READ_BUFFER: usize = 64 << 10;
/// How long shutdown waits for requests in flight.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay after an accept error, such as running out of descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The connection limits and timeouts of a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HttpLimits {
    /// The maximum number of concurrent connections. Further ones wait.
    pub connections: usize,
    /// The maximum number of connections from one IP address. Further ones are closed.
    pub connections_per_address: usize,
    /// The time allowed for a request's headers, from their first byte. For the first request it runs from the start of
    /// the connection.
    pub header_timeout: Duration,
    /// The time allowed without a byte in either direction.
    pub idle_timeout: Duration,
    /// The share of descriptors beyond which further connections wait.
    pub descriptors: DescriptorUse,
}

/// The metrics of a server's connections and certificate.
#[derive(Debug, Clone, Default)]
pub struct HttpConnectionMetrics {
    pub open: Gauge,
    pub refused: Counter,
    certificate_expiry: Gauge,
    certificate_problem: Gauge,
}

impl HttpConnectionMetrics {
    /// Registers the metrics as `connections`, `refused_connections_total` and `certificate_...`.
    pub fn register(&self, registry: &mut Registry) {
        registry.register(
            "certificate_expiry_timestamp_seconds",
            "Expiry of the certificate, in seconds since 1970; 0 without TLS",
            self.certificate_expiry.clone(),
        );
        registry.register(
            "certificate_problem",
            "1 if the certificate files are unusable and the previous certificate is served",
            self.certificate_problem.clone(),
        );
        registry.register("connections", "Open connections", self.open.clone());
        registry.register(
            "refused_connections",
            "Connections rejected because their address reached its limit",
            self.refused.clone(),
        );
    }
}

/// Accepts connections and spawns `serve` for each until `stop` is cancelled. Then waits a bounded time for them to
/// finish.
pub async fn accept<F>(
    listener: TcpListener,
    limits: HttpLimits,
    metrics: HttpConnectionMetrics,
    stop: CancellationToken,
    serve: impl Fn(TcpStream, SocketAddr, ConnectionSlot) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    descriptors::lengthen_queue(&listener);
    let permits = Arc::new(Semaphore::new(limits.connections));
    let table = ConnectionTable::new(limits.connections, limits.connections_per_address);
    let tracker = TaskTracker::new();
    loop {
        let incoming = async {
            let permit = Arc::clone(&permits).acquire_owned().await.expect("the semaphore is never closed");
            let descriptors = limits.descriptors.check();
            table.set_lacks_descriptors(descriptors.is_err());
            match descriptors {
                Ok(()) => (permit, listener.accept().await),
                Err(error) => (permit, Err(error)),
            }
        };
        let (permit, incoming) = tokio::select! {
            () = stop.cancelled() => break,
            incoming = incoming => incoming,
        };
        match incoming {
            Ok((stream, peer)) => {
                let Some(slot) = table.try_acquire(peer.ip()) else {
                    metrics.refused.inc();
                    debug!(%peer, "connection limit of the address reached");
                    continue;
                };
                if let Err(error) = stream.set_nodelay(true) {
                    debug!(%peer, %error, "connection lost during setup");
                    continue;
                }
                let connection = serve(stream, peer, slot.clone());
                let open_connections = metrics.open.clone();
                tracker.spawn(async move {
                    open_connections.inc();
                    connection.await;
                    open_connections.dec();
                    drop((permit, slot));
                });
            }
            // Keep accepting after an error (invariant 4).
            Err(error) => {
                warn!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
    tracker.close();
    if tokio::time::timeout(SHUTDOWN_TIMEOUT, tracker.wait()).await.is_err() {
        warn!("aborting requests that did not finish in time");
    }
}

/// Serves the requests of one connection until it closes. After `stop`, finishes the request in flight and returns.
pub async fn serve_connection<S, F, B>(
    stream: S,
    peer: SocketAddr,
    limits: HttpLimits,
    stop: CancellationToken,
    handler: impl Fn(Request<Incoming>) -> F + Send + Sync + 'static,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body + Send + 'static,
    B::Data: Send,
    B::Error: Into<Box<dyn Error + Send + Sync>>,
{
    let HttpLimits { header_timeout, idle_timeout, .. } = limits;
    let reads = ReadCount::default();
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(HeadTimer::new(reads.clone()))
        .header_read_timeout(header_timeout)
        .max_headers(MAX_HEADER_COUNT)
        .max_buf_size(READ_BUFFER);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(idle_timeout)
        .keep_alive_timeout(header_timeout)
        .max_header_list_size(MAX_HEADERS);
    let interim = InterimRequest::default();
    let stream = InterimStream::new(IdleTimeoutStream::new(stream, idle_timeout, reads), interim.clone());
    let has_request = CancellationToken::new();
    let first_request = has_request.clone();
    let service = hyper::service::service_fn(move |request| {
        has_request.cancel();
        interim.request_if_expected(&request);
        let response = handler(request);
        async move { Ok::<_, Infallible>(response.await) }
    });
    let connection = builder.serve_connection(TokioIo::new(stream), service);
    tokio::pin!(connection);
    let result = tokio::select! {
        result = connection.as_mut() => result,
        Err(_) = tokio::time::timeout(header_timeout, first_request.cancelled()) => return debug!(%peer, "request timed out"),
        () = stop.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = result {
        debug!(%peer, %error, "connection closed early");
    }
}

/// Returns the total size of header names and values in bytes. Callers compare it with [`MAX_HEADERS`], because over
/// HTTP/1 only the number of headers is limited.
pub fn size_of_headers(headers: &HeaderMap) -> usize {
    headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum()
}

#[cfg(test)]
mod tests;
