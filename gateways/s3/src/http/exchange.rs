//! Tracks each request until the last byte of its response, and then records it in the metrics and logs.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_RANGE, HOST, REFERER, USER_AGENT};
use http::{HeaderMap, HeaderName, Method, Request, Response, StatusCode};
use http_listener::HttpPeer;
use hyper::body::{Frame, SizeHint};
use s3s::{Body, StdError};

use crate::http::access_log::{AccessLog, AccessLogEntry};
use crate::http::metrics::S3Metrics;
use crate::http::sts::UNKNOWN_ACTION;
use crate::protocol::presented_token::SECURITY_TOKEN;
use crate::protocol::request_details::RequestDetails;
use crate::protocol::sts::request::WEB_IDENTITY_TOKEN;
use crate::protocol::{query, sse};
use crate::sharing::meter::{BodyDirection, MeteredBody, RequestMeter};

/// The query parameters that are never logged, besides customer keys.
const SECRET_PARAMETERS: [&str; 4] = ["X-Amz-Signature", "Signature", SECURITY_TOKEN, WEB_IDENTITY_TOKEN];

/// The metrics and the access log in which requests are recorded.
#[derive(Debug)]
pub(crate) struct RequestRecorder {
    pub(crate) metrics: S3Metrics,
    pub(crate) log: Option<AccessLog>,
}

/// A request in progress. It is recorded on drop, so that aborted requests are included.
pub(crate) struct RequestTracker {
    recorder: Arc<RequestRecorder>,
    details: RequestDetails,
    pub(crate) meter: RequestMeter,
    started: Instant,
    /// The log entry, which is completed on drop.
    entry: AccessLogEntry,
    /// The declared length of the request body in bytes.
    request_length: Option<u64>,
    method: Method,
}

impl RequestTracker {
    pub(crate) fn begin<B>(recorder: Arc<RequestRecorder>, request: &Request<B>, peer: HttpPeer, id: &str) -> Self {
        recorder.metrics.in_flight.inc();
        let headers = request.headers();
        let (signature, authentication) = signature_kind(request);
        let host =
            header_text(headers, HOST).or_else(|| request.uri().authority().map(|authority| authority.to_string()));
        let timestamp = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let entry = AccessLogEntry {
            timestamp: i64::try_from(timestamp.as_secs()).unwrap_or(i64::MAX),
            address: peer.address.ip().to_string(),
            request_id: id.to_owned(),
            request: format!("{} {} {:?}", request.method(), strip_credentials(request.uri()), request.version()),
            referer: header_text(headers, REFERER).map(strip_credentials_of_referer),
            agent: header_text(headers, USER_AGENT),
            version_id: query::value(request.uri().query(), "versionId").map(Into::into),
            signature,
            authentication,
            host,
            cipher: peer.tls.map(|tls| tls.cipher.to_owned()),
            tls: peer.tls.map(|tls| tls.version.to_owned()),
            ..AccessLogEntry::default()
        };
        let length = header_text(headers, HeaderName::from_static("x-amz-decoded-content-length"));
        let request_length =
            length.or_else(|| header_text(headers, CONTENT_LENGTH)).and_then(|length| length.parse().ok());
        let method = request.method().clone();
        let (details, meter) = Default::default();
        Self { recorder, details, meter, started: Instant::now(), entry, request_length, method }
    }

    pub(crate) fn details(&self) -> RequestDetails {
        self.details.clone()
    }

    /// Records the response headers, and wraps the body so that tracking ends when it is dropped.
    pub(crate) fn track_response(mut self, response: Response<Body>) -> Response<TrackedBody> {
        self.entry.turn_around = self.started.elapsed();
        self.entry.status = response.status().as_u16();
        let is_error = response.status().is_client_error() || response.status().is_server_error();
        self.entry.error = if is_error { response.body().bytes().as_deref().and_then(error_code) } else { None };
        let size = match self.method {
            Method::GET | Method::HEAD if !is_error => object_size(response.headers()),
            Method::PUT => self.request_length,
            _ => None,
        };
        self.entry.object_size = size.filter(|_| self.details.lock().key.is_some());
        let is_bad_token = matches!(self.entry.error.as_deref(), Some("InvalidToken" | "ExpiredToken"));
        if is_bad_token || matches!(response.status(), StatusCode::FORBIDDEN | StatusCode::UNAUTHORIZED) {
            self.log_denial();
        }
        // The logging of `s3s` is disabled, because it does not distinguish client errors from server errors.
        let is_expected =
            response.status() == StatusCode::NOT_IMPLEMENTED || self.entry.error.as_deref() == Some("SlowDown");
        if response.status().is_server_error() && !is_expected {
            let request_id = &self.entry.request_id;
            let error = &self.entry.error;
            tracing::warn!(request_id, error, status = self.entry.status, "request failed");
        }
        response.map(|body| TrackedBody {
            body: MeteredBody::new(body, self.meter.clone(), BodyDirection::Sent),
            tracker: self,
        })
    }

    /// Writes an audit event for a request that was denied.
    fn log_denial(&self) {
        let summary = self.details.lock();
        let session = summary.session.as_deref();
        tracing::warn!(
            target: "s3_gateway::audit",
            request_id = self.entry.request_id,
            address = self.entry.address,
            requester = summary.requester,
            user = session.and_then(|session| session.user.as_deref()),
            subject = session.and_then(|session| session.subject.as_deref()),
            session = session.map(|session| session.name.as_str()),
            access_key = session.map(|session| session.access_key.as_str()),
            operation = summary.operation,
            bucket = summary.bucket,
            key = summary.key,
            error = self.entry.error,
            "denied"
        );
    }
}

impl Drop for RequestTracker {
    fn drop(&mut self) {
        let metrics = &self.recorder.metrics;
        metrics.in_flight.dec();
        let summary = self.details.lock().clone();
        let mut entry = std::mem::take(&mut self.entry);
        entry.total = self.started.elapsed();
        let elapsed = entry.total;
        metrics.sent.inc_by(entry.sent);
        // There is no status if the client disconnected before the response was ready.
        let status = if entry.status == 0 { CLIENT_CLOSED } else { entry.status };
        let operation = if summary.operation.is_empty() { "unknown" } else { &summary.operation };
        metrics.record_request(operation, status, elapsed);
        // Only a bucket that exists has an owner. Other names would let clients invent labels.
        let bucket = summary.owner.and(summary.bucket.as_deref());
        metrics.record_usage(&self.meter.finish(status == StatusCode::FORBIDDEN), bucket);
        entry.status = status;
        entry.operation = operation_name(&self.method, &summary.operation, summary.key.is_some());
        entry.requester = summary.requester.map(|uid| uid.to_string());
        entry.owner = summary.owner.map(|uid| uid.to_string());
        entry.bucket = summary.bucket;
        entry.key = summary.key;
        entry.session = summary.session;
        // The query of a presigned request is a credential, so it is not logged.
        tracing::info!(
            target: "s3_gateway::access",
            request_id = entry.request_id,
            address = entry.address,
            operation = entry.operation,
            bucket = entry.bucket,
            key = entry.key,
            status,
            sent = entry.sent,
            micros = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX),
            "request"
        );
        if let Some(log) = &self.recorder.log
            && !log.write(&entry)
        {
            metrics.unlogged.inc();
        }
    }
}

/// The status that web servers log if the client disconnects before the response.
const CLIENT_CLOSED: u16 = 499;

/// A response body that counts the bytes sent and owns the tracker of its request.
pub(crate) struct TrackedBody {
    body: MeteredBody<Body>,
    tracker: RequestTracker,
}

impl hyper::body::Body for TrackedBody {
    type Data = Bytes;
    type Error = StdError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let this = &mut *self;
        let poll = Pin::new(&mut this.body).poll_frame(context);
        if let Poll::Ready(Some(Ok(frame))) = &poll {
            this.tracker.entry.sent += frame.data_ref().map_or(0, |data| data.len() as u64);
        }
        poll
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

fn header_text(headers: &HeaderMap, name: HeaderName) -> Option<String> {
    headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned())
}

/// Returns the signature version and the authentication type of a request, as named in the access log.
fn signature_kind<B>(request: &Request<B>) -> (Option<&'static str>, Option<&'static str>) {
    let header = request.headers().get(AUTHORIZATION).map(|value| value.as_bytes());
    if header.is_some_and(|value| value.starts_with(b"AWS4-")) {
        (Some("SigV4"), Some("AuthHeader"))
    } else if header.is_some() {
        (Some("SigV2"), Some("AuthHeader"))
    } else if query::has(request.uri().query(), "X-Amz-Signature") {
        (Some("SigV4"), Some("QueryString"))
    } else if query::has(request.uri().query(), "Signature") {
        (Some("SigV2"), Some("QueryString"))
    } else {
        (None, None)
    }
}

/// Returns the path and query without the credentials of a presigned URL.
pub(crate) fn strip_credentials(uri: &http::Uri) -> String {
    match uri.query() {
        None => uri.path().to_owned(),
        Some(query) => without_secret_parameters(uri.path(), query),
    }
}

/// A page that was loaded from a presigned URL sends that URL as its referer.
fn strip_credentials_of_referer(referer: String) -> String {
    match referer.split_once('?') {
        None => referer,
        Some((path, query)) => without_secret_parameters(path, query),
    }
}

fn without_secret_parameters(path: &str, query: &str) -> String {
    let is_secret = |name: &str| {
        SECRET_PARAMETERS.iter().any(|secret| name.eq_ignore_ascii_case(secret)) || sse::request::is_secret(name)
    };
    let parameters = query.split('&').filter(|&pair| !query::names(Some(pair)).any(|name| is_secret(&name)));
    format!("{path}?{}", parameters.collect::<Vec<_>>().join("&"))
}

/// Extracts the error code from the XML body of an error response.
fn error_code(body: &[u8]) -> Option<String> {
    let text = str::from_utf8(body).ok()?;
    let (code, _) = text.split_once("<Code>")?.1.split_once("</Code>")?;
    Some(code.to_owned())
}

fn object_size(headers: &HeaderMap) -> Option<u64> {
    match header_text(headers, CONTENT_RANGE) {
        Some(range) => range.rsplit('/').next()?.parse().ok(),
        None => header_text(headers, CONTENT_LENGTH)?.parse().ok(),
    }
}

/// Returns the name of an operation in the access log, such as `REST.GET.OBJECT`.
fn operation_name(method: &Method, operation: &str, has_key: bool) -> String {
    let resource = match operation {
        "ListBuckets" => "SERVICE",
        "GetBucketLocation" => "LOCATION",
        "GetBucketVersioning" | "PutBucketVersioning" => "VERSIONING",
        "ListObjectVersions" => "BUCKETVERSIONS",
        "DeleteObjects" => "MULTI_OBJECT_DELETE",
        "GetBucketPolicy" | "PutBucketPolicy" | "DeleteBucketPolicy" => "BUCKETPOLICY",
        "GetBucketEncryption" | "PutBucketEncryption" | "DeleteBucketEncryption" => "ENCRYPTION",
        "GetBucketPolicyStatus" => "POLICY_STATUS",
        "GetPublicAccessBlock" | "PutPublicAccessBlock" | "DeletePublicAccessBlock" => "PUBLIC_ACCESS_BLOCK",
        "GetBucketCors" | "PutBucketCors" | "DeleteBucketCors" => "CORS",
        "GetBucketAcl" | "PutBucketAcl" | "GetObjectAcl" | "PutObjectAcl" => "ACL",
        "GetObjectTagging" | "PutObjectTagging" | "DeleteObjectTagging" => "OBJECT_TAGGING",
        "GetObjectAttributes" => "OBJECT_ATTRIBUTES",
        "ListMultipartUploads" | "CreateMultipartUpload" => "UPLOADS",
        "CompleteMultipartUpload" | "AbortMultipartUpload" | "ListParts" => "UPLOAD",
        "UploadPart" => "PART",
        "UploadPartCopy" => "COPY.PART",
        "CopyObject" => "COPY.OBJECT",
        "Preflight" => "PREFLIGHT",
        "AssumeRole" => "ASSUME_ROLE",
        "AssumeRoleWithWebIdentity" => "ASSUME_ROLE_WITH_WEB_IDENTITY",
        "GetCallerIdentity" => "CALLER_IDENTITY",
        UNKNOWN_ACTION => "STS",
        _ if has_key => "OBJECT",
        _ => "BUCKET",
    };
    match resource.strip_prefix("COPY.") {
        Some(target) => format!("REST.COPY.{target}"),
        None => format!("REST.{method}.{resource}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_credentials_are_not_logged() {
        let uri = "/b/k?X-Amz-Algorithm=A&X-Amz-Signature=abc&x-id=GetObject&X-Amz-Security-Token=t".parse();
        assert_eq!(strip_credentials(&uri.expect("valid")), "/b/k?X-Amz-Algorithm=A&x-id=GetObject");
        assert_eq!(strip_credentials(&"/b/k".parse().expect("valid")), "/b/k");
        let uri = "/?Action=A&%57ebIdentityToken=t&x-amz-security-token=t".parse();
        assert_eq!(strip_credentials(&uri.expect("valid")), "/?Action=A");
        assert_eq!(
            strip_credentials_of_referer("http://h/b/k?a=1&X-Amz-Security-Token=t".to_owned()),
            "http://h/b/k?a=1"
        );
    }

    #[test]
    fn operation_error_code_and_size_are_extracted() {
        assert_eq!(operation_name(&Method::GET, "GetObject", true), "REST.GET.OBJECT");
        assert_eq!(operation_name(&Method::GET, "ListObjectsV2", false), "REST.GET.BUCKET");
        assert_eq!(operation_name(&Method::PUT, "CopyObject", true), "REST.COPY.OBJECT");
        assert_eq!(error_code(b"<Error><Code>NoSuchKey</Code></Error>").as_deref(), Some("NoSuchKey"));
        assert_eq!(error_code(b"\xff<Code>"), None);
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_LENGTH, "5".parse().expect("valid"));
        assert_eq!(object_size(&headers), Some(5));
        headers.insert(CONTENT_RANGE, "bytes 0-4/90".parse().expect("valid"));
        assert_eq!(object_size(&headers), Some(90));
    }

    #[test]
    fn signature_kinds_are_distinguished() {
        let kind_of = |uri: &str, header: Option<&str>| {
            let mut request = Request::builder().uri(uri);
            if let Some(header) = header {
                request = request.header(AUTHORIZATION, header);
            }
            signature_kind(&request.body(()).expect("valid"))
        };
        assert_eq!(kind_of("/", None), (None, None));
        assert_eq!(kind_of("/", Some("AWS4-HMAC-SHA256 Credential=x")), (Some("SigV4"), Some("AuthHeader")));
        assert_eq!(kind_of("/b?X-Amz-Signature=a", None), (Some("SigV4"), Some("QueryString")));
        assert_eq!(kind_of("/b?Signature=a", None), (Some("SigV2"), Some("QueryString")));
    }

    #[test]
    fn completed_and_aborted_requests_are_recorded() {
        let recorder = Arc::new(RequestRecorder { metrics: S3Metrics::new(), log: None });
        let peer = HttpPeer { address: ([192, 0, 2, 1], 1).into(), tls: None };
        let request = Request::builder().uri("/b/k").body(()).expect("valid");
        let tracker = RequestTracker::begin(Arc::clone(&recorder), &request, peer, "1");
        "GetObject".clone_into(&mut tracker.details().lock().operation);
        drop(tracker.track_response(Response::new(Body::from(Bytes::from_static(b"abc")))));
        drop(RequestTracker::begin(Arc::clone(&recorder), &request, peer, "2"));
        let text = recorder.metrics.text();
        for line in [
            "ashlar_s3_requests_total{operation=\"GetObject\",status=\"200\"} 1",
            "ashlar_s3_requests_total{operation=\"unknown\",status=\"499\"} 1",
            "ashlar_s3_requests_in_flight 0",
        ] {
            assert!(text.lines().any(|sample| sample == line), "{line} in {text}");
        }
    }
}
