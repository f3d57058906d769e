//! The HTTP server: connection limits, timeouts, routing, and the headers common to all responses.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;

use bytes::Bytes;
use http::header::{CONTENT_RANGE, CONTENT_TYPE, RANGE};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_listener::{HttpPeer, MinBodyRate, PacedBody, ServerCertificate};
use hyper::body::Incoming;
use s3s::service::S3Service;
use s3s::{Body, S3Error, S3ErrorCode, S3Result};
use subtle::ConstantTimeEq as _;
use telemetry::MEDIA_TYPE;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::auth::buckets::Buckets;
use crate::auth::identity::Identities;
use crate::auth::signature;
use crate::auth::signature_v2;
use crate::auth::token_service::TokenService;
use crate::http::addressing::{HostBucket, HostResolver};
use crate::http::drain::{self, DrainableBody};
use crate::http::exchange::{RequestRecorder, RequestTracker, TrackedBody};
use crate::http::minio::{self, HealthCheck};
use crate::http::preflight::CorsHandler;
use crate::http::sts;
use crate::protocol::document::{self, DocumentErrorSlot, VerifiedBody};
use crate::protocol::failure::{self, respond};
use crate::protocol::form;
use crate::protocol::object_url::{self, RequestOrigin};
use crate::protocol::presented_token::PresentedToken;
use crate::protocol::raw_document;
use crate::protocol::sts::request::is_sts;
use crate::protocol::xml;
use crate::settings::S3Settings;
use crate::sharing::meter::{BodyDirection, MeteredBody};

/// The path of the health check. It cannot collide with a bucket, whose name never starts with `-`.
const HEALTH_PATH: &str = "/-/health";
const METRICS_PATH: &str = "/-/metrics";
const PLAIN_TEXT: &str = "text/plain; charset=utf-8";
const REQUEST_ID: &str = "x-amz-request-id";
/// The methods that S3 operations and CORS use.
const METHODS: [Method; 6] = [Method::GET, Method::HEAD, Method::PUT, Method::POST, Method::DELETE, Method::OPTIONS];

/// A request whose body has a minimum rate, and is drained if it is not read.
type PacedRequest = Request<DrainableBody<PacedBody<Incoming>>>;

pub(crate) struct S3Server {
    /// Serves the requests whose host names their bucket.
    pub(crate) by_host: S3Service,
    pub(crate) by_path: S3Service,
    pub(crate) hosts: HostResolver,
    pub(crate) buckets: Buckets,
    pub(crate) preflight: CorsHandler,
    pub(crate) identities: Identities,
    pub(crate) token_service: TokenService,
    pub(crate) recorder: Arc<RequestRecorder>,
    pub(crate) settings: S3Settings,
    pub(crate) requests: AtomicU64,
    pub(crate) id_prefix: u32,
}

impl S3Server {
    pub(crate) async fn run(
        self,
        listener: TcpListener,
        certificate: Option<ServerCertificate>,
        stop: CancellationToken,
    ) {
        let limits = self.settings.http_limits();
        let metrics = self.recorder.metrics.connections.clone();
        let server = Arc::new(self);
        let handler = move |request, peer| {
            let server = Arc::clone(&server);
            async move { server.handle(request, peer).await }
        };
        http_listener::HttpListener { listener, certificate, limits, metrics }.run(stop, handler).await;
    }

    async fn handle(&self, request: Request<Incoming>, peer: HttpPeer) -> Response<TrackedBody> {
        let sequence = self.requests.fetch_add(1, Ordering::Relaxed);
        let id = format!("{:08X}{sequence:08X}", self.id_prefix);
        let tracker = RequestTracker::begin(Arc::clone(&self.recorder), &request, peer, &id);
        let path = request.uri().path().to_owned();
        let range = request.headers().get(RANGE).cloned();
        let min_rate = MinBodyRate { rate: self.settings.min_body_rate.get(), grace: self.settings.body_patience };
        let received_bytes = self.recorder.metrics.received.clone();
        let (request, drainer) =
            drain::make_drainable(request.map(|body| PacedBody::new(body, min_rate, received_bytes)));
        let mut response = self.respond_to(request, peer, &tracker, &id).await;
        if response.status().is_server_error() && drainer.is_broken() {
            // `s3s` reports every failure to read an XML body as an internal error.
            response = respond(S3Error::with_message(S3ErrorCode::RequestTimeout, "the body did not arrive in time"));
        }
        drainer.drain_or_close(&mut response).await;
        response = minio::explain_admin_request(&path, response);
        response = failure::add_request_context(response, &path, range.as_ref(), &id);
        if let Ok(id) = HeaderValue::from_str(&id) {
            response.headers_mut().insert(REQUEST_ID, id);
        }
        tracker.track_response(response)
    }

    async fn respond_to(
        &self,
        request: PacedRequest,
        peer: HttpPeer,
        tracker: &RequestTracker,
        id: &str,
    ) -> Response<Body> {
        if let Some(check) = HealthCheck::of(&request).filter(|_| !self.hosts.is_in_domain(&request)) {
            return Box::pin(self.check_health(check, request, peer, tracker, id)).await;
        }
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        match request.uri().path() {
            HEALTH_PATH if is_read => text_response(tracker, "Health", PLAIN_TEXT, "ok\n".to_owned()),
            _ if !self.allows_transport(peer) => respond(self.tls_required_error(peer)),
            METRICS_PATH if is_read && peer.is_trusted(&request, &self.settings.metrics_from) => {
                text_response(tracker, "Metrics", MEDIA_TYPE, self.recorder.metrics.text())
            }
            METRICS_PATH if is_read => match self.authorize_metrics(&request).await {
                Ok(uid) => {
                    let text = self.recorder.metrics.text();
                    let text = if uid == Some(0) { text } else { telemetry::without_usage(&text) };
                    text_response(tracker, "Metrics", MEDIA_TYPE, text)
                }
                Err(error) => respond(error),
            },
            _ if http_listener::size_of_headers(request.headers()) > http_listener::MAX_HEADERS as usize => {
                let message = "Your request header section exceeds the maximum allowed size.";
                respond(failure::custom("RequestHeaderSectionTooLarge", StatusCode::BAD_REQUEST, message))
            }
            _ if !METHODS.contains(request.method()) => respond(S3Error::new(S3ErrorCode::MethodNotAllowed)),
            _ if is_sts(request.method(), request.uri(), request.headers()) => {
                // Boxed, so that the future of every S3 request does not grow by its size.
                Box::pin(sts::serve(&self.token_service, request, peer, &tracker.details(), id)).await
            }
            _ => self.serve_request(request, peer, tracker, id).await,
        }
    }

    /// Answers a health check that was written for MinIO, unless its path is that of a public object.
    async fn check_health(
        &self,
        check: HealthCheck,
        request: PacedRequest,
        peer: HttpPeer,
        tracker: &RequestTracker,
        id: &str,
    ) -> Response<Body> {
        let bucket = tokio::time::timeout(check.timeout(), self.buckets.look_up(minio::BUCKET)).await.ok();
        if matches!(bucket, Some(Ok(_))) && self.allows_transport(peer) {
            let response = self.serve_request(request, peer, tracker, id).await;
            if !matches!(response.status(), StatusCode::FORBIDDEN | StatusCode::NOT_FOUND) {
                return response;
            }
        }
        let has_answer =
            bucket.is_some_and(|found| found.err().is_none_or(|error| *error.code() == S3ErrorCode::NoSuchBucket));
        if check == HealthCheck::Cluster && !has_answer {
            return respond(S3Error::with_message(S3ErrorCode::ServiceUnavailable, "No namenode responds."));
        }
        text_response(tracker, "Health", PLAIN_TEXT, String::new())
    }

    /// Returns whether the connection uses TLS or the client may use plain HTTP.
    fn allows_transport(&self, peer: HttpPeer) -> bool {
        peer.tls.is_some() || peer.is_on_this_machine() || self.settings.plain_from.contains(peer.address.ip())
    }

    fn tls_required_error(&self, peer: HttpPeer) -> S3Error {
        let client_ip = peer.address.ip().to_canonical();
        let message = match &self.settings.tls {
            Some(_) => format!("This gateway requires TLS for requests from {client_ip}: use https://"),
            None => format!("This gateway has no certificate, and {client_ip} is not listed in plain_from"),
        };
        S3Error::with_message(S3ErrorCode::AccessDenied, message)
    }

    /// Allows a host outside `metrics_from` to read the metrics with an access key, and returns the key's uid. Metrics reveal
    /// activity, so they are not public by default.
    async fn authorize_metrics(&self, request: &PacedRequest) -> S3Result<Option<u32>> {
        if self.settings.public_metrics {
            return Ok(None);
        }
        let Some((id, secret)) = http_listener::basic_credentials(request.headers()) else {
            let message = "Metrics are available only from the gateway's host, from metrics_from, or with an access \
                key: curl -u KEY:SECRET";
            return Err(S3Error::with_message(S3ErrorCode::AccessDenied, message));
        };
        let key = self.identities.permanent_key(&id).await?;
        match bool::from(key.secret.expose().as_bytes().ct_eq(secret.as_bytes())) {
            true if key.identity.is_limited_to_s3() => {
                Err(S3Error::with_message(S3ErrorCode::AccessDenied, "This key may only send S3 requests."))
            }
            true => Ok(Some(key.identity.user.uid)),
            false => Err(S3Error::new(S3ErrorCode::SignatureDoesNotMatch)),
        }
    }

    async fn serve_request(
        &self,
        mut request: PacedRequest,
        peer: HttpPeer,
        tracker: &RequestTracker,
        id: &str,
    ) -> Response<Body> {
        let host_bucket = match self.hosts.resolve(&request).await {
            Ok(host_bucket) => host_bucket,
            Err(error) => return respond(error),
        };
        // Only forms and completions name an object in their response.
        if request.method() == Method::POST {
            let origin = RequestOrigin::new(&request, peer, host_bucket.is_some());
            request.extensions_mut().insert(origin);
        }
        if let Some(host_bucket) = host_bucket {
            request.extensions_mut().insert(host_bucket);
        }
        if request.method() == Method::OPTIONS {
            "Preflight".clone_into(&mut tracker.details().lock().operation);
            return self.preflight.respond_to_preflight(&request).await;
        }
        let cors = CorsHandler::cors_request(&request);
        let (mut head, body) = request.into_parts();
        head.extensions.insert(peer);
        head.extensions.insert(tracker.details());
        head.extensions.insert(tracker.meter.clone());
        let body = MeteredBody::new(body, tracker.meter.clone(), BodyDirection::Received);
        let mut response = match self.call(head, body).await {
            Ok(response) => response,
            Err(error) => {
                warn!(request_id = id, %error, "cannot respond to a request");
                respond(S3Error::new(S3ErrorCode::InternalError))
            }
        };
        if let Some(cors) = cors {
            response.headers_mut().extend(self.preflight.headers(&cors).await);
        }
        response
    }
}

impl S3Server {
    /// Passes a request to `s3s`, adding the checks that it lacks and correcting its response.
    async fn call(
        &self,
        mut head: http::request::Parts,
        body: MeteredBody<DrainableBody<PacedBody<Incoming>>>,
    ) -> Result<Response<Body>, s3s::HttpError> {
        let query = head.uri.query();
        let is_bucket_in_host = head.extensions.get::<HostBucket>().is_some();
        let validation = signature::check(&mut head.headers)
            .and_then(|()| signature_v2::check(query, &mut head.headers, SystemTime::now()))
            .and_then(|()| minio::refuse_listening(&head.uri, is_bucket_in_host))
            .and_then(|()| document::expected(&head.method, query, &head.headers));
        let expected_digests = match validation {
            Ok(expected_digests) => expected_digests,
            Err(error) => return Ok(respond(error)),
        };
        // `LenientRoute` removes the token from the query before the request is authorized.
        if let Some(token) = PresentedToken::find(&head.headers, query) {
            head.extensions.insert(token);
        }
        let is_too_long = document::is_too_long(&head.method, query, &head.headers);
        let is_head = head.method == Method::HEAD;
        let boundary = form::boundary(&head.method, &head.headers);
        let is_form = boundary.is_some();
        let document_error = DocumentErrorSlot::default();
        let body = match (expected_digests, boundary) {
            (Some(expected_digests), _) => {
                Body::http_body_unsync(VerifiedBody::new(body, expected_digests, document_error.clone()))
            }
            (None, None) => Body::http_body_unsync(body),
            (None, Some(boundary)) => match form::peek_fields(&boundary, body).await {
                Ok((mut fields, body)) => {
                    if let Some(token) = fields.session_token.take() {
                        head.extensions.insert(token);
                    }
                    head.extensions.insert(fields);
                    Body::http_body_unsync(body)
                }
                Err(error) => return Ok(respond(error)),
            },
        };
        let body = raw_document::capture(&mut head, body, document_error.clone());
        let service = if is_bucket_in_host { &self.by_host } else { &self.by_path };
        let mut response = service.call(Request::from_parts(head, body)).await?;
        // `s3s` reports its size limit as an internal error, which clients would retry.
        if is_too_long && response.status() == StatusCode::INTERNAL_SERVER_ERROR {
            let message = format!("The document in the request is longer than {} bytes.", document::MAX_LENGTH);
            return Ok(respond(S3Error::with_message(S3ErrorCode::MaxMessageLengthExceeded, message)));
        }
        xml::replace(&mut response);
        if is_form {
            form::correct_policy_error(&mut response);
            object_url::locate_form_object(&mut response);
        }
        // `s3s` sets status 206 only for GET.
        if is_head && response.status() == StatusCode::OK && response.headers().contains_key(CONTENT_RANGE) {
            *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        }
        Ok(document_error.take().map_or(response, respond))
    }
}

fn text_response(
    tracker: &RequestTracker,
    operation: &str,
    content_type: &'static str,
    text: String,
) -> Response<Body> {
    operation.clone_into(&mut tracker.details().lock().operation);
    let mut response = Response::new(Body::from(Bytes::from(text)));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}
