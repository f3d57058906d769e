//! How a request is signed, as far as that can be judged without the secret. The S3 library refuses the same requests with
//! other codes; here they are those of S3.
//!
//! Version 2 is taken in URLs and forms, which common tools still sign with it, and not in headers.

use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue, StatusCode, Uri};
use s3s::dto::{Timestamp, TimestampFormat};
use s3s::{S3Error, S3ErrorCode, S3Result};
use s3s_sigv4::{AmzContentSha256, AmzDate, AuthorizationV4, ParseAuthorizationError};

use crate::auth::policy::Signature;
use crate::auth::presign;
use crate::protocol::failure;
use crate::protocol::query;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
pub(crate) const DATE: &str = "x-amz-date";
const DIGEST: &str = "x-amz-content-sha256";

/// Drops a header that says nothing, as if it was not there, and refuses one that cannot be meant.
pub(crate) fn check(headers: &mut HeaderMap) -> S3Result<()> {
    let Some(value) = headers.get(AUTHORIZATION) else { return Ok(()) };
    let value = value.to_str().map_err(|_| unsupported())?;
    if value.trim().is_empty() {
        headers.remove(AUTHORIZATION);
        return Ok(());
    }
    match value.split_ascii_whitespace().next() {
        Some(ALGORITHM) => {}
        Some("AWS") => {
            let message = "Signature Version 2 is not supported in headers. Please use AWS4-HMAC-SHA256.";
            return Err(S3Error::with_message(S3ErrorCode::AccessDenied, message));
        }
        Some(_) | None => return Err(unsupported()),
    }
    match AuthorizationV4::parse(value) {
        Ok(_) | Err(ParseAuthorizationError::InvalidSignature) => {}
        Err(_) => {
            let message =
                "The authorization header is malformed; it requires a Credential, SignedHeaders and a Signature.";
            return Err(S3Error::with_message(S3ErrorCode::AuthorizationHeaderMalformed, message));
        }
    }
    if !headers.contains_key(DATE)
        && let Some(date) = headers.get(http::header::DATE).and_then(amz_date)
    {
        headers.insert(DATE, date);
    }
    let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    if text(DATE).is_none_or(|date| AmzDate::parse(date).is_err()) {
        let message = "AWS authentication requires a valid Date or x-amz-date header";
        return Err(S3Error::with_message(S3ErrorCode::AccessDenied, message));
    }
    if text(DIGEST).is_some_and(|digest| AmzContentSha256::parse(digest).is_err()) {
        let message = "x-amz-content-sha256 must be UNSIGNED-PAYLOAD, STREAMING-AWS4-HMAC-SHA256-PAYLOAD, or a valid sha256 \
                       value.";
        return Err(failure::invalid(message));
    }
    Ok(())
}

/// How a request is signed whose signature is right, at `now` in seconds since 1970.
pub(crate) fn signature(headers: &HeaderMap, uri: &Uri, now: f64) -> Signature {
    if query::has(uri.query(), "X-Amz-Signature") {
        let date = query::value(uri.query(), "X-Amz-Date");
        return Signature { place: "REST-QUERY-STRING", version: ALGORITHM, age: age(date.as_deref(), now) };
    }
    if query::has(uri.query(), "Signature") {
        return Signature { place: "REST-QUERY-STRING", version: "AWS", age: None };
    }
    if headers.contains_key(AUTHORIZATION) {
        let date = headers.get(DATE).and_then(|date| date.to_str().ok());
        return Signature { place: "REST-HEADER", version: ALGORITHM, age: age(date, now) };
    }
    // Of a form, in whose fields it stands.
    Signature { place: "POST", version: ALGORITHM, age: None }
}

/// Returns the age in milliseconds of a signature with this `x-amz-date`.
pub(crate) fn age(date: Option<&str>, now: f64) -> Option<f64> {
    let at = AmzDate::parse(date?).ok()?.to_time()?;
    Some((now - at.as_second() as f64) * 1000.0)
}

/// The time of a `Date` header in the form in which it is signed. The library looks for it in one place only.
fn amz_date(value: &HeaderValue) -> Option<HeaderValue> {
    let date = value.to_str().ok()?;
    if AmzDate::parse(date).is_ok() {
        return Some(value.clone());
    }
    let at = Timestamp::parse(TimestampFormat::HttpDate, date).ok()?;
    let at = presign::date(time::OffsetDateTime::from(at).into()).ok()?;
    HeaderValue::from_str(&at.fmt_iso8601()).ok()
}

fn unsupported() -> S3Error {
    let mut error = failure::invalid("Unsupported Authorization Type");
    error.set_status_code(StatusCode::BAD_REQUEST);
    error
}

/// The signer of a request, as the first pass has verified it. An unsigned request has none.
#[derive(Debug, Clone)]
pub(crate) struct Verified {
    pub(crate) access_key: Option<String>,
    pub(crate) signature: Option<Signature>,
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = "AWS4-HMAC-SHA256 Credential=K/20240101/us-east-1/s3/aws4_request, SignedHeaders=host;x-amz-date, \
                        Signature=0000000000000000000000000000000000000000000000000000000000000000";

    fn judged(authorization: &str, date: Option<&str>, digest: Option<&str>) -> Result<bool, S3ErrorCode> {
        let mut headers = HeaderMap::new();
        for (name, value) in [("authorization", Some(authorization)), (DATE, date), (DIGEST, digest)] {
            if let Some(value) = value {
                headers.insert(name, HeaderValue::from_str(value).expect("legal"));
            }
        }
        check(&mut headers).map(|()| headers.contains_key(AUTHORIZATION)).map_err(|error| error.code().clone())
    }

    #[test]
    fn what_cannot_be_a_signature_is_told_as_s3_tells_it() {
        let date = Some("20240101T000000Z");
        assert_eq!(judged(GOOD, date, Some("UNSIGNED-PAYLOAD")), Ok(true));
        assert_eq!(judged(&GOOD.replace("000", "zzz"), date, None), Ok(true), "the signature itself is judged later");
        assert_eq!(judged("AWS K:c2lnbmF0dXJl", None, None), Err(S3ErrorCode::AccessDenied));
        assert_eq!([judged("", None, None), judged("  ", None, None)], [Ok(false), Ok(false)]);
        assert_eq!(judged("Basic eDp5", date, None), Err(S3ErrorCode::InvalidArgument));
        assert_eq!(judged("AWS4-HMAC-SHA256 Credential=K", date, None), Err(S3ErrorCode::AuthorizationHeaderMalformed));
        assert_eq!(
            [judged(GOOD, None, None), judged(GOOD, Some("today"), None)],
            [Err(S3ErrorCode::AccessDenied), Err(S3ErrorCode::AccessDenied)]
        );
        assert_eq!(judged(GOOD, date, Some("rubbish")), Err(S3ErrorCode::InvalidArgument));
    }

    #[test]
    fn a_date_header_stands_for_the_other_one() {
        let date = |date: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(AUTHORIZATION, HeaderValue::from_static(GOOD));
            headers.insert("date", HeaderValue::from_str(date).expect("legal"));
            check(&mut headers).ok().map(|()| headers[DATE].to_str().expect("text").to_owned())
        };
        let expected = Some("20240229T010203Z".to_owned());
        assert_eq!([date("20240229T010203Z"), date("Thu, 29 Feb 2024 01:02:03 GMT")], [expected.clone(), expected]);
        assert_eq!([date("yesterday"), date("2024-02-29T01:02:03Z")], [None, None]);
    }
}
