//! An HTTP server that accepts TLS and plain connections on one listener.

use std::convert::Infallible;
use std::error::Error;
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use futures::FutureExt as _;
use http::header::CONNECTION;
use http::{HeaderValue, Request, Response, Version};
use hyper::body::{Body, Incoming};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;
use tracing::debug;

use crate::peer::{HttpPeer, TlsSession};
use crate::reload::{CertificateStatus, ServerCertificate};
use crate::slots::ConnectionSlot;
use crate::{HttpConnectionMetrics, HttpLimits, accept, serve_connection};

/// The first byte of a TLS connection. No HTTP method starts with it.
pub const TLS_HANDSHAKE: u8 = 22;

type Stream = Either<TcpStream, tokio_rustls::server::TlsStream<TcpStream>>;

/// The listener and the settings of an HTTP server.
#[derive(Debug)]
pub struct HttpListener {
    pub listener: TcpListener,
    /// The certificate that enables TLS. Plain connections are still accepted, and the handler decides whether to serve
    /// them.
    pub certificate: Option<ServerCertificate>,
    pub limits: HttpLimits,
    pub metrics: HttpConnectionMetrics,
}

impl HttpListener {
    /// Serves requests until `stop` is cancelled, and then finishes those in flight.
    pub async fn run<F, B>(
        self,
        stop: CancellationToken,
        handler: impl Fn(Request<Incoming>, HttpPeer) -> F + Clone + Send + Sync + 'static,
    ) where
        F: Future<Output = Response<B>> + Send + 'static,
        B: Body + Send + 'static,
        B::Data: Send,
        B::Error: Into<Box<dyn Error + Send + Sync>>,
    {
        let Self { listener, certificate, limits, metrics } = self;
        let server = HttpServer::new(certificate.as_ref(), limits, stop.clone());
        let serve = |stream, address, slot| server.clone().serve(stream, address, slot, handler.clone());
        let accept_loop = accept(listener, limits, metrics.clone(), stop, serve);
        let Some(certificate) = certificate else { return accept_loop.await };
        tokio::select! {
            () = accept_loop => {}
            never = metrics.watch(certificate) => match never {},
        }
    }
}

/// Serves HTTP on connections that the caller has accepted.
#[derive(Clone)]
pub struct HttpServer {
    acceptor: Option<TlsAcceptor>,
    limits: HttpLimits,
    stop: CancellationToken,
}

impl fmt::Debug for HttpServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpServer").field("limits", &self.limits).finish_non_exhaustive()
    }
}

impl HttpServer {
    /// Creates a server. With a certificate, it accepts TLS beside plain connections.
    pub fn new(certificate: Option<&ServerCertificate>, limits: HttpLimits, stop: CancellationToken) -> Self {
        Self { acceptor: certificate.map(ServerCertificate::acceptor), limits, stop }
    }

    /// Serves the requests of one connection until it closes or the server stops. Each request has `slot` as an extension.
    pub async fn serve<F, B>(
        self,
        stream: TcpStream,
        address: SocketAddr,
        slot: ConnectionSlot,
        handler: impl Fn(Request<Incoming>, HttpPeer) -> F + Send + Sync + 'static,
    ) where
        F: Future<Output = Response<B>> + Send + 'static,
        B: Body + Send + 'static,
        B::Data: Send,
        B::Error: Into<Box<dyn Error + Send + Sync>>,
    {
        let Self { acceptor, limits, stop } = self;
        let Some((stream, tls)) = negotiate(stream, address, acceptor, limits.header_timeout).await else { return };
        let peer = HttpPeer { address, tls };
        let handler = move |mut request: Request<Incoming>| {
            // A client of HTTP/2 needs only one connection.
            let may_yield = request.version() <= Version::HTTP_11;
            let slot = slot.clone();
            request.extensions_mut().insert(slot.clone());
            handler(request, peer).map(move |mut response| {
                if may_yield && slot.should_yield() {
                    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                }
                response
            })
        };
        serve_connection(stream, address, limits, stop, handler).await;
    }
}

/// Performs a TLS handshake if the client starts one. Returns `None` if it fails or times out.
async fn negotiate(
    stream: TcpStream,
    peer: SocketAddr,
    acceptor: Option<TlsAcceptor>,
    timeout: Duration,
) -> Option<(Stream, Option<TlsSession>)> {
    let Some(acceptor) = acceptor else { return Some((Either::Left(stream), None)) };
    let handshake = async {
        let mut first_byte = [0];
        if stream.peek(&mut first_byte).await? == 1 && first_byte[0] != TLS_HANDSHAKE {
            return Ok((Either::Left(stream), None));
        }
        let stream = acceptor.accept(stream).await?;
        let session = TlsSession::from_connection(stream.get_ref().1);
        Ok::<_, std::io::Error>((Either::Right(stream), Some(session)))
    };
    match tokio::time::timeout(timeout, handshake).await {
        Ok(Ok(connection)) => Some(connection),
        Ok(Err(error)) => {
            debug!(%peer, %error, "TLS handshake failed");
            None
        }
        Err(_) => {
            debug!(%peer, "TLS handshake timed out");
            None
        }
    }
}

impl HttpConnectionMetrics {
    /// Reloads a certificate when its files change, and reports its state. It never returns.
    pub async fn watch(&self, certificate: ServerCertificate) -> Infallible {
        certificate.watch(|status| self.observe(status)).await
    }

    fn observe(&self, status: &CertificateStatus) {
        let expiry = status.expires.duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        self.certificate_expiry.set(i64::try_from(expiry.as_secs()).unwrap_or(i64::MAX));
        self.certificate_problem.set(i64::from(status.problem.is_some()));
    }
}

#[cfg(test)]
mod tests;
