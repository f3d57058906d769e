//! The server: connections, what a client may take of time and room, and what every answer carries.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;

use bytes::Bytes;
use http::header::{CONTENT_RANGE, CONTENT_TYPE};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_listener::{Pace, Paced, Peer, ServerCertificate};
use hyper::body::Incoming;
use s3s::auth::S3Auth as _;
use s3s::service::S3Service;
use s3s::{Body, S3Error, S3ErrorCode, S3Result};
use subtle::ConstantTimeEq as _;
use telemetry::MEDIA_TYPE;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::auth::identity::Identities;
use crate::auth::signature;
use crate::auth::signature_v2;
use crate::http::exchange::{Exchange, RequestRecorder, Sent};
use crate::http::leftover::{self, Lent};
use crate::http::preflight::Preflight;
use crate::protocol::document::{self, Document, Verdict};
use crate::protocol::event_hold;
use crate::protocol::failure::{self, respond};
use crate::protocol::form;
use crate::protocol::xml;
use crate::settings::Settings;

/// The name of no bucket begins like this.
const HEALTH: &str = "/-/health";
const METRICS: &str = "/-/metrics";
const PLAIN: &str = "text/plain; charset=utf-8";
const REQUEST_ID: &str = "x-amz-request-id";
/// What there is an operation for. `OPTIONS` is answered apart.
const METHODS: [Method; 5] = [Method::GET, Method::HEAD, Method::PUT, Method::POST, Method::DELETE];

/// A request whose body comes back if it is not read.
type PacedRequest = Request<Lent<Paced<Incoming>>>;

pub(crate) struct Server {
    pub(crate) service: S3Service,
    pub(crate) preflight: Preflight,
    pub(crate) identities: Identities,
    pub(crate) books: Arc<RequestRecorder>,
    pub(crate) settings: Settings,
    pub(crate) requests: AtomicU64,
    pub(crate) started: u32,
}

impl Server {
    pub(crate) async fn run(
        self,
        listener: TcpListener,
        certificate: Option<ServerCertificate>,
        stop: CancellationToken,
    ) {
        let limits = self.settings.limits();
        let counted = self.books.metrics.connections.clone();
        let server = Arc::new(self);
        let answer = move |request, peer| {
            let server = Arc::clone(&server);
            async move { server.answer(request, peer).await }
        };
        http_listener::Server { listener, certificate, limits, counted }.run(stop, answer).await;
    }

    async fn answer(&self, request: Request<Incoming>, peer: Peer) -> Response<Sent> {
        let number = self.requests.fetch_add(1, Ordering::Relaxed);
        let id = format!("{:08X}{number:08X}", self.started);
        let exchange = Exchange::begin(Arc::clone(&self.books), &request, peer, &id);
        let path = request.uri().path().to_owned();
        let pace = Pace { rate: self.settings.min_body_rate.get(), patience: self.settings.body_patience };
        let received = self.books.metrics.received.clone();
        let (request, leftover) = leftover::lend(request.map(|body| Paced::new(body, pace, received)));
        let mut response = self.respond_to(request, peer, &exchange, &id).await;
        if response.status().is_server_error() && leftover.is_broken() {
            // The library reports any failure to read a document as its own.
            response = respond(S3Error::with_message(S3ErrorCode::RequestTimeout, "the body did not arrive in time"));
        }
        leftover.settle(&mut response).await;
        response = failure::with_origin(response, &path, &id);
        if let Ok(id) = HeaderValue::from_str(&id) {
            response.headers_mut().insert(REQUEST_ID, id);
        }
        exchange.answered(response)
    }

    async fn respond_to(&self, request: PacedRequest, peer: Peer, exchange: &Exchange, id: &str) -> Response<Body> {
        let reads = matches!(*request.method(), Method::GET | Method::HEAD);
        match request.uri().path() {
            HEALTH if reads => say(exchange, "Health", PLAIN, "ok\n".to_owned()),
            _ if !self.takes(peer) => respond(self.needs_tls(peer)),
            METRICS if reads => match self.tells_metrics(&request, peer).await {
                Ok(()) => say(exchange, "Metrics", MEDIA_TYPE, self.books.metrics.text()),
                Err(refusal) => respond(refusal),
            },
            _ if http_listener::size_of_headers(request.headers()) > http_listener::MAX_HEADERS as usize => {
                let message = "Your request header section exceeds the maximum allowed size.";
                respond(failure::custom("RequestHeaderSectionTooLarge", StatusCode::BAD_REQUEST, message))
            }
            _ if request.method() == Method::OPTIONS => {
                "Preflight".clone_into(&mut exchange.findings().known().operation);
                self.preflight.answer(&request).await
            }
            _ if !METHODS.contains(request.method()) => respond(S3Error::new(S3ErrorCode::MethodNotAllowed)),
            _ => self.serve_request(request, peer, exchange, id).await,
        }
    }

    /// Whether requests of a client are served over its connection.
    fn takes(&self, peer: Peer) -> bool {
        peer.tls.is_some() || peer.is_on_this_machine() || self.settings.plain_from.contains(peer.address.ip())
    }

    fn needs_tls(&self, peer: Peer) -> S3Error {
        let from = peer.address.ip().to_canonical();
        let message = match &self.settings.tls {
            Some(_) => format!("This gateway requires TLS for requests from {from}: use https://"),
            None => format!("This gateway has no certificate, and {from} is not listed in plain_from"),
        };
        S3Error::with_message(S3ErrorCode::AccessDenied, message)
    }

    /// Numbers say who is at work here: they are for this machine, listed networks and whoever has an access key.
    async fn tells_metrics(&self, request: &PacedRequest, peer: Peer) -> S3Result<()> {
        if self.settings.public_metrics || peer.is_trusted(request, &self.settings.metrics_from) {
            return Ok(());
        }
        let Some((id, secret)) = http_listener::basic_credentials(request.headers()) else {
            let message = "Metrics are available only from the gateway's host, from metrics_from, or with an access \
                key: curl -u KEY:SECRET";
            return Err(S3Error::with_message(S3ErrorCode::AccessDenied, message));
        };
        let known = self.identities.get_secret_key(&id).await?;
        match bool::from(known.expose().as_bytes().ct_eq(secret.as_bytes())) {
            true => Ok(()),
            false => Err(S3Error::new(S3ErrorCode::SignatureDoesNotMatch)),
        }
    }

    async fn serve_request(&self, request: PacedRequest, peer: Peer, exchange: &Exchange, id: &str) -> Response<Body> {
        let page = self.preflight.page_of(&request);
        let (mut head, body) = request.into_parts();
        head.extensions.insert(peer);
        head.extensions.insert(exchange.findings());
        let mut response = match self.call(head, body).await {
            Ok(response) => response,
            Err(error) => {
                warn!(request_id = id, %error, "cannot respond to a request");
                respond(S3Error::new(S3ErrorCode::InternalError))
            }
        };
        if let Some(page) = page {
            response.headers_mut().extend(self.preflight.headers(&page).await);
        }
        response
    }
}

impl Server {
    /// Hands a request to the S3 library, once what the library does not look at was looked at.
    async fn call(
        &self,
        mut head: http::request::Parts,
        body: Lent<Paced<Incoming>>,
    ) -> Result<Response<Body>, s3s::HttpError> {
        let query = head.uri.query();
        let checked = signature::check(&mut head.headers)
            .and_then(|()| signature_v2::check(query, &mut head.headers, SystemTime::now()))
            .and_then(|()| document::expected(&head.method, query, &head.headers));
        let expected = match checked {
            Ok(expected) => expected,
            Err(error) => return Ok(respond(error)),
        };
        let is_too_long = document::is_too_long(&head.method, query, &head.headers);
        let looks = head.method == Method::HEAD;
        let boundary = form::boundary(&head.method, &head.headers);
        let is_form = boundary.is_some();
        let verdict = Verdict::default();
        let body = match (expected, boundary) {
            (Some(expected), _) => Body::http_body_unsync(Document::new(body, expected, verdict.clone())),
            (None, None) => Body::http_body_unsync(body),
            (None, Some(boundary)) => match form::begin(&boundary, body).await {
                Ok((fields, body)) => {
                    head.extensions.insert(fields);
                    Body::http_body_unsync(body)
                }
                Err(error) => return Ok(respond(error)),
            },
        };
        let body = event_hold::scan_document(&mut head, body);
        let mut response = self.service.call(Request::from_parts(head, body)).await?;
        // The library reports its own limit as an internal error, which clients retry.
        if is_too_long && response.status() == StatusCode::INTERNAL_SERVER_ERROR {
            let message = format!("The document in the request is longer than {} bytes.", document::MAX_LENGTH);
            return Ok(respond(S3Error::with_message(S3ErrorCode::MaxMessageLengthExceeded, message)));
        }
        xml::replace(&mut response);
        if is_form {
            form::correct_refusal(&mut response);
        }
        // The library answers so to GET only.
        if looks && response.status() == StatusCode::OK && response.headers().contains_key(CONTENT_RANGE) {
            *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        }
        Ok(verdict.take().map_or(response, respond))
    }
}

fn say(exchange: &Exchange, operation: &str, kind: &'static str, text: String) -> Response<Body> {
    operation.clone_into(&mut exchange.findings().known().operation);
    let mut response = Response::new(Body::from(Bytes::from(text)));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}
