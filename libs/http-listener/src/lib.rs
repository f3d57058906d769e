//! Connections of an HTTP server, for every part of Ashlar that speaks HTTP: TLS, how many there are, how long each may take,
//! and how they end. What is answered is the caller's.
//!
//! Invariants, cited by tests:
//! 1. No more connections are open than the limits say, in all and for each address; more of one address are closed at
//!    once, more in all wait.
//! 2. A peer that does not end the head of a request in time, or moves no byte for too long, loses its connection. Between
//!    requests only the second counts.
//! 3. A stop lets requests under way end, for a while.
//! 4. A failure to accept, such as a lack of descriptors, ends nothing.
//! 5. A request that expects `100 Continue` gets it, also for an empty body.
//! 6. A certificate whose files change is replaced without a restart. Files that cannot be used change nothing.

mod addresses;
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

use crate::addresses::Addresses;
use crate::head::{HeadTimer, ReadCount};
use crate::idle::Idle;
use crate::interim::{Interim, InterimRequest};

pub use certificate::{TlsError, TlsSettings};
pub use credentials::basic_credentials;
pub use networks::Networks;
pub use pace::{BodyError, Pace, Paced};
pub use peer::{Peer, TlsSession, authority, is_forwarded};
pub use reload::{CertificateStatus, ServerCertificate};
pub use server::Server;

/// Of the names and values of a request's headers. S3 takes 8 KiB, of which a quarter may be the user's metadata.
pub const MAX_HEADERS: u32 = 16 << 10;
/// How many headers a request has at most.
const MANY_HEADERS: usize = 128;
/// What is read of a body at a time over HTTP/1. Whoever takes it in keeps several of these: with hyper's own 400 KiB, a few
/// hundred uploads would take a gigabyte.
const READ_BUFFER: usize = 64 << 10;
/// How long a stop waits for requests under way.
const STOPPING: Duration = Duration::from_secs(10);
/// After accepting failed, which a lack of descriptors does.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// What peers may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Connections that are served at a time; others wait.
    pub connections: usize,
    /// Of one address; others are closed.
    pub connections_per_address: usize,
    /// From the first byte of a request's head to its last; for the first request, from the start of the connection.
    pub header_timeout: Duration,
    /// Without a byte in either direction.
    pub idle_timeout: Duration,
}

/// What is counted of connections, and known of the certificate.
#[derive(Debug, Clone, Default)]
pub struct Connections {
    pub open: Gauge,
    pub refused: Counter,
    certificate_expiry: Gauge,
    certificate_problem: Gauge,
}

impl Connections {
    /// Has them shown, as `connections`, `refused_connections_total` and `certificate_...`.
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

/// Hands connections to `serve` until `stop`, and waits for what it does with them.
pub async fn accept<F>(
    listener: TcpListener,
    limits: Limits,
    counted: Connections,
    stop: CancellationToken,
    serve: impl Fn(TcpStream, SocketAddr) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let places = Arc::new(Semaphore::new(limits.connections));
    let addresses = Addresses::new(limits.connections_per_address);
    let tracker = TaskTracker::new();
    loop {
        let accepted = async {
            let place = Arc::clone(&places).acquire_owned().await.expect("it is never closed");
            (place, listener.accept().await)
        };
        let (place, accepted) = tokio::select! {
            () = stop.cancelled() => break,
            accepted = accepted => accepted,
        };
        match accepted {
            Ok((stream, peer)) => {
                let Some(of_address) = addresses.place(peer.ip()) else {
                    counted.refused.inc();
                    debug!(%peer, "connection limit of the address reached");
                    continue;
                };
                if let Err(error) = stream.set_nodelay(true) {
                    debug!(%peer, %error, "connection lost during setup");
                    continue;
                }
                let served = serve(stream, peer);
                let open = counted.open.clone();
                tracker.spawn(async move {
                    open.inc();
                    served.await;
                    open.dec();
                    drop((place, of_address));
                });
            }
            // Invariant 4.
            Err(error) => {
                warn!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    tracker.close();
    if tokio::time::timeout(STOPPING, tracker.wait()).await.is_err() {
        warn!("aborting requests that did not finish in time");
    }
}

/// Answers the requests of one connection, until it ends or `stop` comes and the request under way is answered.
pub async fn converse<S, F, B>(
    stream: S,
    peer: SocketAddr,
    limits: Limits,
    stop: CancellationToken,
    answer: impl Fn(Request<Incoming>) -> F + Send + Sync + 'static,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body + Send + 'static,
    B::Data: Send,
    B::Error: Into<Box<dyn Error + Send + Sync>>,
{
    let Limits { header_timeout, idle_timeout, .. } = limits;
    let reads = ReadCount::default();
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(HeadTimer::new(reads.clone()))
        .header_read_timeout(header_timeout)
        .max_headers(MANY_HEADERS)
        .max_buf_size(READ_BUFFER);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(idle_timeout)
        .keep_alive_timeout(header_timeout)
        .max_header_list_size(MAX_HEADERS);
    let interim = InterimRequest::default();
    let stream = Interim::new(Idle::new(stream, idle_timeout, reads), interim.clone());
    let has_request = CancellationToken::new();
    let first_request = has_request.clone();
    let service = hyper::service::service_fn(move |request| {
        has_request.cancel();
        interim.examine(&request);
        let answered = answer(request);
        async move { Ok::<_, Infallible>(answered.await) }
    });
    let connection = builder.serve_connection(TokioIo::new(stream), service);
    tokio::pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        Err(_) = tokio::time::timeout(header_timeout, first_request.cancelled()) => return debug!(%peer, "request timed out"),
        () = stop.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        debug!(%peer, %error, "connection closed early");
    }
}

/// The bytes of a request's headers, to be compared with [`MAX_HEADERS`]: HTTP/1 bounds their number only.
pub fn size_of_headers(headers: &HeaderMap) -> usize {
    headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum()
}

#[cfg(test)]
mod tests;
