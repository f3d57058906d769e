//! Handles the requests that `s3s` rejects although they are valid, or are accepted elsewhere:
//!
//! - reads with headers that HTTP lets a server ignore: an invalid range, multiple ranges, or an invalid date;
//! - URLs with [headers in their query](crate::protocol::query_headers);
//! - [headers in UTF-8](crate::protocol::utf8_headers);
//! - the [spellings of MinIO](crate::protocol::dialect), and its [keys](Compatibility::key).
//!
//! They cannot be rewritten beforehand, because the signature covers them. They therefore pass through `s3s` twice: once to verify
//! the signature, and once in their standard form to run the operation.

use std::time::{SystemTime, UNIX_EPOCH};

use http::header::{AUTHORIZATION, IF_MODIFIED_SINCE, IF_UNMODIFIED_SINCE, RANGE};
use http::{Extensions, HeaderMap, HeaderName, Method, Request, Uri};
use s3s::dto::{Range, Timestamp, TimestampFormat};
use s3s::route::S3Route;
use s3s::service::S3Service;
use s3s::{Body, BodySizeLimitExceeded, S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::auth::signature::{self, VerifiedSigner};
use crate::http::addressing::HostBucket;
use crate::http::exchange::strip_credentials;
use crate::protocol::compatibility::Compatibility;
use crate::protocol::utf8_headers::Utf8Headers;
use crate::protocol::{dialect, document, form, query_headers};

const COPY_SOURCE: &str = "x-amz-copy-source";

/// Rewrites a verified request, removes its signature, and passes it to the inner service.
pub(crate) struct LenientRoute {
    pub(crate) second_pass: S3Service,
    pub(crate) compatibility: Compatibility,
}

impl LenientRoute {
    fn rewritten_path(&self, uri: &Uri, extensions: &Extensions) -> Option<String> {
        self.compatibility.path(uri.path(), extensions.get::<HostBucket>().is_some())
    }

    fn rewritten_source(&self, headers: &HeaderMap) -> Option<String> {
        self.compatibility.path(headers.get(COPY_SOURCE)?.to_str().ok()?, false)
    }
}

#[async_trait::async_trait]
impl S3Route for LenientRoute {
    fn is_match(&self, method: &Method, uri: &Uri, headers: &HeaderMap, extensions: &mut Extensions) -> bool {
        matches!(*method, Method::GET | Method::HEAD) && !ignored_headers(headers).is_empty()
            || query_headers::are_present(method, uri, headers)
            || Utf8Headers::find(method, uri, headers).is_some()
            || dialect::standard_target(method, uri, extensions.get::<HostBucket>().is_some()).is_some()
            || has_readable_document(method, uri, headers)
            || self.rewritten_path(uri, extensions).is_some()
            || self.rewritten_source(headers).is_some()
    }

    /// Allows every request, because the second pass authorizes it.
    async fn check_access(&self, _: &mut S3Request<Body>) -> S3Result<()> {
        Ok(())
    }

    async fn call(&self, request: S3Request<Body>) -> S3Result<S3Response<Body>> {
        let S3Request {
            mut input, method, mut uri, mut headers, mut extensions, credentials, trailing_headers, ..
        } = request;
        let access_key = credentials.map(|credentials| credentials.access_key);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
        let signature = access_key.is_some().then(|| signature::signature(&headers, &uri, now));
        if matches!(method, Method::GET | Method::HEAD) {
            for name in ignored_headers(&headers) {
                headers.remove(name);
            }
        }
        if query_headers::are_present(&method, &uri, &headers) {
            query_headers::apply(&uri, &mut headers)?;
        }
        if let Some(utf8_headers) = Utf8Headers::find(&method, &uri, &headers) {
            utf8_headers.remove_from(&mut headers);
            extensions.insert(utf8_headers);
        }
        // The body of an unsigned request is read only after it is authorized.
        if access_key.is_some() && has_readable_document(&method, &uri, &headers) {
            input = read_standard_document(input).await?;
        }
        if let Some(target) = dialect::standard_target(&method, &uri, extensions.get::<HostBucket>().is_some()) {
            uri = target.parse().map_err(S3Error::internal_error)?;
        }
        if let Some(path) = self.rewritten_path(&uri, &extensions) {
            uri = format!("{path}?{}", uri.query().unwrap_or_default()).parse().map_err(S3Error::internal_error)?;
        }
        if let Some(source) = self.rewritten_source(&headers) {
            headers.insert(COPY_SOURCE, source.parse().map_err(S3Error::internal_error)?);
        }
        // Only this pass decodes the body, and so only it finds the checksum at its end.
        if let Some(trailing_headers) = trailing_headers {
            extensions.insert(trailing_headers);
        }
        headers.remove(AUTHORIZATION);
        extensions.insert(VerifiedSigner { access_key, signature });
        let mut inner_request = Request::new(input);
        *inner_request.method_mut() = method;
        *inner_request.uri_mut() = strip_credentials(&uri).parse().map_err(S3Error::internal_error)?;
        *inner_request.headers_mut() = headers;
        *inner_request.extensions_mut() = extensions;
        let (head, body) = self.second_pass.call(inner_request).await.map_err(S3Error::internal_error)?.into_parts();
        let mut response = S3Response::with_status(body, head.status);
        response.headers = head.headers;
        response.extensions = head.extensions;
        Ok(response)
    }
}

fn has_readable_document(method: &Method, uri: &Uri, headers: &HeaderMap) -> bool {
    dialect::has_document(method, uri) && !document::is_chunked(headers) && form::boundary(method, headers).is_none()
}

/// Fails with the errors of `s3s`, which the server replaces with their causes.
async fn read_standard_document(mut body: Body) -> S3Result<Body> {
    let document = body.store_all_limited(document::MAX_LENGTH).await.map_err(|error| {
        let is_too_long = error.is::<BodySizeLimitExceeded>();
        S3Error::with_source(
            if is_too_long { S3ErrorCode::MaxMessageLengthExceeded } else { S3ErrorCode::InternalError },
            error,
        )
    })?;
    Ok(Body::from(dialect::standard_document(&document).into_owned()))
}

/// Returns the names of the invalid range and date headers.
pub(crate) fn ignored_headers(headers: &HeaderMap) -> Vec<HeaderName> {
    let text = |value: &http::HeaderValue| value.to_str().map(str::to_owned).ok();
    // `s3s` parses a missing suffix length as zero.
    let is_range = |text: &str| !text.ends_with("=-") && Range::parse(text).is_ok();
    let is_date = |text: &str| Timestamp::parse(TimestampFormat::HttpDate, text).is_ok();
    let mut names = Vec::new();
    for (name, validate) in
        [(RANGE, &is_range as &dyn Fn(&str) -> bool), (IF_MODIFIED_SINCE, &is_date), (IF_UNMODIFIED_SINCE, &is_date)]
    {
        let values: Vec<_> = headers.get_all(&name).iter().collect();
        let is_valid = match values[..] {
            [] => true,
            [value] => value.is_empty() || text(value).is_some_and(|text| validate(&text)),
            [_, _, ..] => false,
        };
        if !is_valid {
            names.push(name);
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_invalid_ranges_and_dates_are_ignored() {
        let ignores = |name: HeaderName, values: &[&str]| {
            let mut headers = HeaderMap::new();
            for value in values {
                headers.append(name.clone(), value.parse().expect("valid"));
            }
            ignored_headers(&headers) == [name]
        };
        for valid in ["bytes=0-1", "bytes=5-", "bytes=-5", "bytes=99999999999-", ""] {
            assert!(!ignores(RANGE, &[valid]), "{valid}");
        }
        for invalid in ["bytes=5-3", "bytes=0-1,3-4", "lines=1-2", "bytes=", "bytes=-", "bytes=a-b", "bytes 0-1", "x"] {
            assert!(ignores(RANGE, &[invalid]), "{invalid}");
        }
        assert!(ignores(RANGE, &["bytes=0-1", "bytes=3-4"]));
        assert!(!ignores(IF_MODIFIED_SINCE, &["Thu, 01 Dec 1994 16:00:00 GMT"]));
        assert!(ignores(IF_MODIFIED_SINCE, &["yesterday"]) && ignores(IF_UNMODIFIED_SINCE, &["-1"]));
        assert!(ignored_headers(&HeaderMap::new()).is_empty());
    }
}
