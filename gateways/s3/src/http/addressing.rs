//! Decides whether the host name of a request names its bucket.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use http::header::HOST;
use http::{Method, Request};
use lookup_cache::LookupCache;
use s3s::host::{MultiDomain, S3Host as _};
use s3s::{S3ErrorCode, S3Result};

use crate::auth::buckets::Buckets;

/// The time for which the answer for a host outside the domains is used. It equals that for other properties of a bucket.
const CACHE_TTL: Duration = Duration::from_secs(1);

/// A request extension with the bucket that the host name addresses.
#[derive(Debug, Clone)]
pub(crate) struct HostBucket(pub(crate) String);

pub(crate) struct HostResolver {
    domains: Option<MultiDomain>,
    buckets: Buckets,
    /// Whether a bucket is named after a host. `Buckets` does not cache missing ones.
    existing: LookupCache<String, bool>,
}

impl HostResolver {
    pub(crate) fn new(domains: Option<MultiDomain>, buckets: Buckets) -> Self {
        Self { domains, buckets, existing: LookupCache::new(|_| CACHE_TTL) }
    }

    /// Returns the bucket of `BUCKET.DOMAIN`. A host outside the domains is a bucket only if one has its whole name, or is being created.
    pub(crate) fn resolve<B>(
        &self,
        request: &Request<B>,
    ) -> impl Future<Output = S3Result<Option<HostBucket>>> + use<'_, B> {
        let candidate = self.candidate(request);
        let is_creation =
            request.method() == Method::PUT && request.uri().path() == "/" && request.uri().query().is_none();
        async move {
            let Some((bucket, is_in_domain)) = candidate else { return Ok(None) };
            let is_bucket =
                is_in_domain || is_creation || self.existing.get(bucket.clone(), || self.exists(&bucket)).await?;
            Ok(is_bucket.then_some(HostBucket(bucket)))
        }
    }

    pub(crate) fn is_in_domain<B>(&self, request: &Request<B>) -> bool {
        self.candidate(request).is_some_and(|(_, is_in_domain)| is_in_domain)
    }

    /// Returns the bucket that `s3s` would take from the host, and whether the host is below one of the domains.
    fn candidate<B>(&self, request: &Request<B>) -> Option<(String, bool)> {
        let domains = self.domains.as_ref()?;
        let header = request.headers().get(HOST).and_then(|host| host.to_str().ok());
        let host = header.or_else(|| Some(request.uri().authority()?.as_str()))?;
        if host.parse::<SocketAddr>().is_ok() || host.parse::<IpAddr>().is_ok() {
            return None;
        }
        let parsed = domains.parse_host_header(host).ok()?;
        Some((parsed.bucket()?.to_owned(), parsed.domain() != host))
    }

    async fn exists(&self, bucket: &str) -> S3Result<bool> {
        match self.buckets.find(bucket).await {
            Err(error) if *error.code() == S3ErrorCode::NoSuchBucket => Ok(false),
            found => found.map(|_| true),
        }
    }
}
