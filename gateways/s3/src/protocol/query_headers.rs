//! Headers that a presigned URL carries in its query.
//!
//! The SDK for JavaScript moves `x-amz-meta-*`, `x-amz-acl` and others there when it signs with version 4, and Amazon applies them.

use http::{HeaderMap, HeaderName, HeaderValue, Method, Uri};
use s3s::S3Result;

use crate::protocol::{failure, form, query};

const PREFIX: &str = "x-amz-";
/// Parameters, without the prefix, that are not headers: the parts of the signature, and those that Amazon ignores in a query.
const NOT_HEADERS: [&str; 11] = [
    "algorithm",
    "content-sha256",
    "credential",
    "date",
    "expires",
    "sdk-checksum-algorithm",
    "security-token",
    "signature",
    "signedheaders",
    "tagging",
    "user-agent",
];
/// The prefix of checksum parameters. They are ignored, because the SDK presigns the checksum of an empty body.
const CHECKSUM: &str = "checksum-";

/// Returns whether the request is a URL of signature version 4 with headers in its query.
pub(crate) fn are_present(method: &Method, uri: &Uri, headers: &HeaderMap) -> bool {
    query::has(uri.query(), "X-Amz-Signature")
        && query::names(uri.query()).any(|name| is_header(&name))
        // The signature of a form is in its fields, and does not cover the query.
        && form::boundary(method, headers).is_none()
}

/// Copies the headers of a query whose signature is verified.
pub(crate) fn apply(uri: &Uri, headers: &mut HeaderMap) -> S3Result<()> {
    let parameters = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
    parameters.filter(|(name, _)| is_header(name)).try_for_each(|(name, value)| insert(headers, &name, &value))
}

/// Adds a parameter as a header, unless the request has that header.
pub(crate) fn insert(headers: &mut HeaderMap, name: &str, value: &str) -> S3Result<()> {
    let invalid = || failure::invalid("a query parameter is not valid as a header");
    let name = HeaderName::from_bytes(name.as_bytes()).map_err(|_| invalid())?;
    let value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| invalid())?;
    headers.try_entry(name).map_err(|_| invalid())?.or_insert(value);
    Ok(())
}

fn is_header(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    name.strip_prefix(PREFIX).is_some_and(|name| !NOT_HEADERS.contains(&name) && !name.starts_with(CHECKSUM))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn uri(query: &str) -> Uri {
        format!("/bucket/key?X-Amz-Date=1&{query}").parse().expect("valid URI")
    }

    #[test]
    fn only_signed_queries_carry_headers() {
        let present = |query| are_present(&Method::PUT, &uri(query), &HeaderMap::new());
        assert!(present("X-Amz-Signature=s&x-amz-meta-a=1"));
        assert!(!present("x-amz-meta-a=1"));
        assert!(!present("X-Amz-Signature=s&x-amz-checksum-crc32=AAAAAA&x-amz-tagging=a&x-id=PutObject"));
        let form = HeaderMap::from_iter([(
            http::header::CONTENT_TYPE,
            HeaderValue::from_static("multipart/form-data; boundary=b"),
        )]);
        assert!(!are_present(&Method::POST, &uri("X-Amz-Signature=s&x-amz-acl=private"), &form));
    }

    #[test]
    fn parameters_become_headers_or_are_refused() {
        let mut headers = HeaderMap::new();
        apply(&uri("X-Amz-Signature=s&X-Amz-Meta-Owner=a%20b"), &mut headers).expect("valid");
        assert_eq!((headers.len(), &headers["x-amz-meta-owner"]), (1, &HeaderValue::from_static("a b")));
        apply(&uri("x-amz-meta-name=%C3%A9"), &mut headers).expect("valid");
        assert_eq!(headers["x-amz-meta-name"].as_bytes(), "é".as_bytes());
        for invalid in ["x-amz-meta-%0a=b", "x-amz-meta-a=%0d%0ax-amz-acl:public-read"] {
            assert!(apply(&uri(invalid), &mut headers).is_err(), "{invalid}");
        }
    }
}
