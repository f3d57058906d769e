//! CORS in the server: preflight requests, and the CORS headers of ordinary responses.

use std::borrow::Cow;

use http::header::{ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD, ORIGIN};
use http::{HeaderMap, HeaderName, Request, StatusCode};
use s3s::{Body, S3Error, S3ErrorCode, S3Result};

use crate::auth::buckets::{Buckets, CachedBucket};
use crate::http::addressing::HostBucket;
use crate::protocol::cors::CorsRules;
use crate::protocol::failure;
use crate::protocol::failure::respond;

#[derive(Debug)]
pub(crate) struct CorsHandler {
    pub(crate) buckets: Buckets,
}

/// The properties of a cross-origin request that CORS rules match.
#[derive(Debug, Clone)]
pub(crate) struct CorsRequest {
    origin: String,
    method: String,
    bucket: String,
}

impl CorsHandler {
    /// Returns the CORS properties of a request, or `None` if it has no `Origin` header or no bucket.
    pub(crate) fn cors_request<B>(request: &Request<B>) -> Option<CorsRequest> {
        let origin = header_text(request.headers(), ORIGIN)?;
        let bucket = bucket_of(request)?;
        Some(CorsRequest { origin, method: request.method().as_str().to_owned(), bucket })
    }

    /// Returns the CORS headers of the response. They are empty if no rule matches or the bucket lookup fails, so that
    /// the browser hides the response from the page.
    pub(crate) async fn headers(&self, cors: &CorsRequest) -> HeaderMap {
        let bucket = self.buckets.find(&cors.bucket).await.ok();
        let rules = bucket.as_ref().and_then(|bucket| self.rules_of(bucket));
        rules.and_then(|rules| rules.response_headers(&cors.origin, &cors.method, &[])).unwrap_or_default()
    }

    fn rules_of<'a>(&self, bucket: &'a CachedBucket) -> Option<Cow<'a, CorsRules>> {
        let default = || self.buckets.compatibility().is_minio().then(|| Cow::Owned(CorsRules::open()));
        bucket.cors.as_ref().map(Cow::Borrowed).or_else(default)
    }

    /// Responds to a preflight request.
    pub(crate) async fn respond_to_preflight<B>(&self, request: &Request<B>) -> http::Response<Body> {
        match self.preflight_headers(request).await {
            Ok(headers) => {
                let mut response = http::Response::new(Body::empty());
                *response.headers_mut() = headers;
                response
            }
            Err(error) => respond(error),
        }
    }

    async fn preflight_headers<B>(&self, request: &Request<B>) -> S3Result<HeaderMap> {
        let bad_request = |message| cors_error("BadRequest", StatusCode::BAD_REQUEST, message);
        let origin = header_text(request.headers(), ORIGIN)
            .ok_or_else(|| bad_request("Insufficient information. Origin request header needed."))?;
        let method = header_text(request.headers(), ACCESS_CONTROL_REQUEST_METHOD)
            .ok_or_else(|| bad_request("Invalid Access-Control-Request-Method: null"))?;
        let header_list = header_text(request.headers(), ACCESS_CONTROL_REQUEST_HEADERS).unwrap_or_default();
        let headers: Vec<String> =
            header_list.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect();
        let forbidden = |message| cors_error("AccessForbidden", StatusCode::FORBIDDEN, message);
        let bucket = bucket_of(request).ok_or_else(|| S3Error::new(S3ErrorCode::MethodNotAllowed))?;
        let bucket = self.buckets.find(&bucket).await?;
        let rules = self.rules_of(&bucket);
        let rules = rules.ok_or_else(|| forbidden("CORSResponse: CORS is not enabled for this bucket."))?;
        rules.response_headers(&origin, &method, &headers).ok_or_else(|| {
            forbidden(
                "CORSResponse: This CORS request is not allowed: no rule of the bucket matches its origin, method and \
                 headers.",
            )
        })
    }
}

/// Returns the bucket that the host or the path of a request addresses.
fn bucket_of<B>(request: &Request<B>) -> Option<String> {
    let host_bucket = request.extensions().get().map(|HostBucket(bucket)| bucket.as_str());
    let path = urlencoding::decode(request.uri().path()).ok()?;
    let path = s3s::path::parse_virtual_hosted_style(host_bucket, &path).ok()?;
    path.get_bucket_name().map(str::to_owned)
}

fn header_text(headers: &HeaderMap, name: HeaderName) -> Option<String> {
    headers.get(name).and_then(|value| value.to_str().ok()).map(str::to_owned)
}

fn cors_error(code: &'static str, status: StatusCode, message: &'static str) -> S3Error {
    failure::custom(code, status, message)
}
