//! Additional checks for Signature Version 2, which boto3 and the AWS CLI use by default for URLs and forms in
//! us-east-1.
//!
//! The signature covers only some query parameters, so adding others could turn a URL into a different operation. It
//! also does not limit the lifetime of a URL. Signed headers may be passed in the query.

use std::time::{SystemTime, UNIX_EPOCH};

use http::HeaderMap;
use s3s::{S3Error, S3ErrorCode, S3Result};
use s3s_sigv2::Mode;

use crate::auth::presign::MAX_LIFETIME;
use crate::protocol::{query, query_headers};

/// The prefix of query parameters that represent headers.
const HEADER_PREFIX: &str = "x-amz-";
/// The parameters that may be unsigned, because they do not select the operation.
const UNSIGNED_PARAMETERS: [&str; 20] = [
    "AWSAccessKeyId",
    "Signature",
    "Expires",
    "content-md5",
    "content-type",
    "continuation-token",
    "delimiter",
    "encoding-type",
    "fetch-owner",
    "key-marker",
    "list-type",
    "marker",
    "max-keys",
    "max-parts",
    "max-uploads",
    "part-number-marker",
    "prefix",
    "start-after",
    "upload-id-marker",
    "version-id-marker",
];

/// Rejects a version 2 URL that has an unsigned parameter which could select the operation, or that outlives
/// [`MAX_LIFETIME`]. Copies the headers in the query to `headers`, because the signature covers them.
pub(crate) fn check(query: Option<&str>, headers: &mut HeaderMap, now: SystemTime) -> S3Result<()> {
    let deny = |message: String| Err(S3Error::with_message(S3ErrorCode::AccessDenied, message));
    if !query::has(query, "Signature") {
        return Ok(());
    }
    let (names, values): (Vec<_>, Vec<_>) = form_urlencoded::parse(query.unwrap_or_default().as_bytes()).unzip();
    let max_expiry = (now + MAX_LIFETIME).duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let expires = names.iter().zip(&values).find(|(name, _)| *name == "Expires");
    if expires.is_some_and(|(_, value)| value.parse::<u64>().is_ok_and(|expires| expires > max_expiry)) {
        return deny("A presigned URL must expire within 7 days".to_owned());
    }
    // The signature does not cover a repeated parameter.
    let is_covered = |name: &str| is_signed(name) && names.iter().filter(|other| *other == name).count() == 1;
    for (name, value) in names.iter().zip(&values).filter(|(name, _)| name.starts_with(HEADER_PREFIX)) {
        query_headers::insert(headers, name, value)?;
    }
    let is_known =
        |name: &str| UNSIGNED_PARAMETERS.contains(&name) || name.starts_with(HEADER_PREFIX) || is_covered(name);
    match names.iter().find(|name| !is_known(name)) {
        None => Ok(()),
        Some(name) => deny(format!("Signature version 2 does not cover the parameter {name:?}; use version 4")),
    }
}

fn is_signed(name: &str) -> bool {
    let string_to_sign = |query: &[(String, String)]| {
        s3s_sigv2::create_string_to_sign(Mode::PresignedUrl, "GET", "/", Some(query), &[], None)
    };
    string_to_sign(&[(name.to_owned(), "value".to_owned())]) != string_to_sign(&[])
}

#[cfg(test)]
mod tests {
    use http::{HeaderName, HeaderValue};

    use super::*;

    fn check(query: Option<&str>) -> S3Result<()> {
        super::check(query, &mut HeaderMap::new(), UNIX_EPOCH)
    }

    #[test]
    fn headers_can_be_passed_in_query() {
        let mut headers: HeaderMap =
            [(HeaderName::from_static("x-amz-acl"), HeaderValue::from_static("sent"))].into_iter().collect();
        let query = "Signature=s&Expires=1&x-amz-acl=private&x-amz-meta-a=b%20c";
        super::check(Some(query), &mut headers, UNIX_EPOCH).expect("valid");
        assert_eq!(
            (&headers["x-amz-acl"], &headers["x-amz-meta-a"]),
            (&HeaderValue::from_static("sent"), &HeaderValue::from_static("b c"))
        );
        assert!(check(Some("Signature=s&x-amz-%0a=b")).is_err());
    }

    #[test]
    fn url_lifetime_is_limited_to_one_week() {
        let check_expiry = |expires: &str| check(Some(&format!("AWSAccessKeyId=K&Signature=s&Expires={expires}")));
        assert!(
            check_expiry("604800").is_ok() && check_expiry("604801").is_err() && check_expiry("99999999999").is_err()
        );
    }

    #[test]
    fn unsigned_parameters_are_rejected() {
        let url = "AWSAccessKeyId=K&Signature=s&Expires=1";
        for parameters in
            ["", "&versionId=null&response-content-type=a%2Fb", "&prefix=a&marker=b", "&uploadId=1&partNumber=2"]
        {
            assert!(check(Some(&format!("{url}{parameters}"))).is_ok(), "{parameters}");
        }
        for unsigned_parameters in
            ["&x-id=DeleteObject", "&publicAccessBlock", "&renameObject=", "&%78-id=PutObjectAcl", "&acl&acl"]
        {
            assert!(check(Some(&format!("{url}{unsigned_parameters}"))).is_err(), "{unsigned_parameters}");
        }
        assert!(check(Some("x-id=GetObject&X-Amz-Signature=s")).is_ok() && check(None).is_ok());
    }
}
