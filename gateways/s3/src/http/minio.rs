//! The paths and parameters of MinIO that are not S3.
//!
//! The paths are also keys of a bucket named `minio`, whose objects come first.

use std::time::Duration;

use http::header::AUTHORIZATION;
use http::{Method, Request, Response, StatusCode, Uri};
use s3s::{Body, S3Error, S3ErrorCode, S3Result};

use crate::protocol::failure::respond;
use crate::protocol::query;

pub(crate) const BUCKET: &str = "minio";
const ADMIN_PREFIX: &str = "/minio/admin/";

/// The subject of a health check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HealthCheck {
    /// The process responds.
    Gateway,
    /// A namenode responds too.
    Cluster,
}

impl HealthCheck {
    pub(crate) fn of<B>(request: &Request<B>) -> Option<Self> {
        let check = match request.uri().path().strip_prefix("/minio/health/")? {
            "live" | "ready" => Self::Gateway,
            "cluster" | "cluster/read" => Self::Cluster,
            _ => return None,
        };
        let is_presigned = query::names(request.uri().query()).any(|name| name.ends_with("Signature"));
        let is_signed = is_presigned || request.headers().contains_key(AUTHORIZATION);
        (matches!(*request.method(), Method::GET | Method::HEAD) && !is_signed).then_some(check)
    }

    /// Returns how long to wait for the namenodes. A probe of Kubernetes gives the gateway one second by default.
    pub(crate) const fn timeout(self) -> Duration {
        match self {
            Self::Gateway => Duration::from_millis(500),
            Self::Cluster => Duration::from_secs(5),
        }
    }
}

/// Refuses the request of `mc watch`, which `s3s` would answer with a listing (invariant 5).
pub(crate) fn refuse_listening(uri: &Uri, is_bucket_in_host: bool) -> S3Result<()> {
    // The link to an object may have any parameter of its application.
    let path = uri.path().trim_matches('/');
    let has_key = if is_bucket_in_host { !path.is_empty() } else { path.contains('/') };
    if has_key || !query::has(uri.query(), "events") {
        return Ok(());
    }
    let message = "Listening for events is not supported; use `ashlar fs watch`, or the notifications of the bucket.";
    Err(S3Error::with_message(S3ErrorCode::NotImplemented, message))
}

/// Replaces the `NoSuchBucket` that a request of `mc admin` has got.
pub(crate) fn explain_admin_request(path: &str, response: Response<Body>) -> Response<Body> {
    let is_missing = path.starts_with(ADMIN_PREFIX)
        && response.status() == StatusCode::NOT_FOUND
        && response.body().bytes().is_some_and(|body| String::from_utf8_lossy(&body).contains("<Code>NoSuchBucket<"));
    if !is_missing {
        return response;
    }
    let message =
        "The administration API of MinIO is not supported; use `ashlar admin`, or `ashlar fs quota` for quotas.";
    respond(S3Error::with_message(S3ErrorCode::NotImplemented, message))
}
