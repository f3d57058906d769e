//! Signature version 2, with which boto3 and the AWS CLI still sign URLs and forms for us-east-1 unless they are told otherwise.
//! It covers only some parameters of a query: a URL that has others besides could be made to do something else. Nor does it bound
//! how long a URL lives. Headers that are signed may stand in the query.

use std::time::{SystemTime, UNIX_EPOCH};

use http::HeaderMap;
use s3s::{S3Error, S3ErrorCode, S3Result};
use s3s_sigv2::Mode;

use crate::auth::presign::MAX_LIFETIME;
use crate::protocol::{query, query_headers};

/// What the names of such headers begin with.
const HEADER: &str = "x-amz-";
/// Parameters that are not signed, and do not choose the operation.
const UNSIGNED: [&str; 20] = [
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

/// Refuses a URL of version 2 whose signature does not say what it is for, or that lives longer than one of version 4 may. Adds the
/// headers that it brings: the signature is over them.
pub(crate) fn check(query: Option<&str>, headers: &mut HeaderMap, now: SystemTime) -> S3Result<()> {
    let refused = |message: String| Err(S3Error::with_message(S3ErrorCode::AccessDenied, message));
    if !query::has(query, "Signature") {
        return Ok(());
    }
    let (names, values): (Vec<_>, Vec<_>) = form_urlencoded::parse(query.unwrap_or_default().as_bytes()).unzip();
    let last = (now + MAX_LIFETIME).duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let expires = names.iter().zip(&values).find(|(name, _)| *name == "Expires");
    if expires.is_some_and(|(_, value)| value.parse::<u64>().is_ok_and(|expires| expires > last)) {
        return refused("A presigned URL must expire within 7 days".to_owned());
    }
    // What is there twice is not signed either.
    let is_covered = |name: &str| is_signed(name) && names.iter().filter(|other| *other == name).count() == 1;
    for (name, value) in names.iter().zip(&values).filter(|(name, _)| name.starts_with(HEADER)) {
        query_headers::insert(headers, name, value)?;
    }
    let is_known = |name: &str| UNSIGNED.contains(&name) || name.starts_with(HEADER) || is_covered(name);
    match names.iter().find(|name| !is_known(name)) {
        None => Ok(()),
        Some(name) => refused(format!("Signature version 2 does not cover the parameter {name:?}; use version 4")),
    }
}

fn is_signed(name: &str) -> bool {
    let text = |query: &[(String, String)]| {
        s3s_sigv2::create_string_to_sign(Mode::PresignedUrl, "GET", "/", Some(query), &[], None)
    };
    text(&[(name.to_owned(), "value".to_owned())]) != text(&[])
}

#[cfg(test)]
mod tests {
    use http::{HeaderName, HeaderValue};

    use super::*;

    fn check(query: Option<&str>) -> S3Result<()> {
        super::check(query, &mut HeaderMap::new(), UNIX_EPOCH)
    }

    #[test]
    fn headers_may_stand_in_the_query() {
        let mut headers: HeaderMap =
            [(HeaderName::from_static("x-amz-acl"), HeaderValue::from_static("sent"))].into_iter().collect();
        let query = "Signature=s&Expires=1&x-amz-acl=private&x-amz-meta-a=b%20c";
        super::check(Some(query), &mut headers, UNIX_EPOCH).expect("legal");
        assert_eq!(
            (&headers["x-amz-acl"], &headers["x-amz-meta-a"]),
            (&HeaderValue::from_static("sent"), &HeaderValue::from_static("b c"))
        );
        assert!(check(Some("Signature=s&x-amz-%0a=b")).is_err());
    }

    #[test]
    fn a_url_lives_for_a_week_at_most() {
        let until = |expires: &str| check(Some(&format!("AWSAccessKeyId=K&Signature=s&Expires={expires}")));
        assert!(until("604800").is_ok() && until("604801").is_err() && until("99999999999").is_err());
    }

    #[test]
    fn what_a_signature_does_not_cover_is_refused() {
        let url = "AWSAccessKeyId=K&Signature=s&Expires=1";
        for legal in
            ["", "&versionId=null&response-content-type=a%2Fb", "&prefix=a&marker=b", "&uploadId=1&partNumber=2"]
        {
            assert!(check(Some(&format!("{url}{legal}"))).is_ok(), "{legal}");
        }
        for odd in ["&x-id=DeleteObject", "&publicAccessBlock", "&renameObject=", "&%78-id=PutObjectAcl", "&acl&acl"] {
            assert!(check(Some(&format!("{url}{odd}"))).is_err(), "{odd}");
        }
        assert!(check(Some("x-id=GetObject&X-Amz-Signature=s")).is_ok() && check(None).is_ok());
    }
}
