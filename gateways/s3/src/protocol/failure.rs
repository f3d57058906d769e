//! Conversion of cluster errors to S3 errors and responses.

use client::Error;
use http::{HeaderValue, Response, StatusCode};
use quick_xml::escape::partial_escape;
use s3s::{Body, S3Error, S3ErrorCode};
use types::{Code, Reason};

use crate::protocol::xml;

/// The error code for a key that collides with a directory. S3 has no equivalent.
const IS_DIRECTORY: &str = "ExistingObjectIsDirectory";
/// The error code for a key whose parent is a file. S3 has no equivalent.
const PARENT_IS_FILE: &str = "ObjectParentIsFile";

/// Converts the error of an operation on an object or a bucket.
pub(crate) fn to_s3(error: Error) -> S3Error {
    if let Some(refusal) = key_refusal(&error) {
        return refusal;
    }
    let code = match error.code() {
        _ if error.is_safe_mode() => S3ErrorCode::ServiceUnavailable,
        _ if error.is_read_only() => return read_only(),
        _ if error.is_unknown_class() => S3ErrorCode::InvalidStorageClass,
        Code::NotFound => S3ErrorCode::NoSuchKey,
        Code::NoSuchBucket => S3ErrorCode::NoSuchBucket,
        Code::NoSuchUpload => S3ErrorCode::NoSuchUpload,
        Code::NoSuchPart => S3ErrorCode::InvalidPart,
        Code::PreconditionFailed => S3ErrorCode::PreconditionFailed,
        Code::Denied | Code::NotPermitted => S3ErrorCode::AccessDenied,
        Code::NameTooLong => S3ErrorCode::KeyTooLongError,
        Code::IsDirectory => return conflict(IS_DIRECTORY, &error),
        Code::NotDirectory => return conflict(PARENT_IS_FILE, &error),
        Code::LeaseHeld | Code::LockConflict | Code::SourceChanged => S3ErrorCode::OperationAborted,
        Code::NotEmpty => S3ErrorCode::BucketNotEmpty,
        Code::QuotaExceeded => S3ErrorCode::Custom("QuotaExceeded".into()),
        Code::TooLarge => S3ErrorCode::EntityTooLarge,
        Code::NotSupported => S3ErrorCode::NotImplemented,
        Code::InvalidArgument => S3ErrorCode::InvalidArgument,
        Code::Exists => S3ErrorCode::OperationAborted,
        Code::Busy
        | Code::TimedOut
        | Code::NotLeader
        | Code::Unknown
        | Code::NoDatanodes
        | Code::NoSpace
        | Code::Io
        | Code::SessionExpired
        | Code::LeaseLost => S3ErrorCode::ServiceUnavailable,
        other => {
            tracing::error!(%error, code = other.number(), "operation failed");
            S3ErrorCode::InternalError
        }
    };
    let mut s3_error = match code {
        // Use the standard S3 messages, which do not reveal the path behind the key.
        S3ErrorCode::NoSuchKey
        | S3ErrorCode::NoSuchBucket
        | S3ErrorCode::NoSuchUpload
        | S3ErrorCode::PreconditionFailed
        | S3ErrorCode::AccessDenied
        | S3ErrorCode::KeyTooLongError
        | S3ErrorCode::BucketNotEmpty
        | S3ErrorCode::EntityTooLarge => S3Error::new(code),
        _ => S3Error::with_message(code, xml_safe(&error.to_string())),
    };
    if error.code() == Code::QuotaExceeded {
        s3_error.set_status_code(StatusCode::FORBIDDEN);
    }
    s3_error
}

/// Converts an error that concerns an encryption key. S3 reports the errors of KMS with the prefix `KMS.`.
fn key_refusal(error: &Error) -> Option<S3Error> {
    let with_message = |code| S3Error::with_message(code, xml_safe(&error.brief()));
    Some(match error.reason()? {
        Reason::UnknownKey => unknown_key(&error.brief()),
        Reason::KeyDisabled => kms_error("KMS.DisabledException", &error.brief()),
        Reason::KeyDestroyed => kms_error("KMS.KMSInvalidStateException", &error.brief()),
        Reason::KeyDenied | Reason::KeyRequired => with_message(S3ErrorCode::AccessDenied),
        // A mismatch remains only if the key of a directory has changed during the request, which clients then repeat.
        Reason::KeyUnavailable | Reason::KeyMismatch => with_message(S3ErrorCode::ServiceUnavailable),
        Reason::CustomerKeyRequired => customer_key_required(),
        _ => return None,
    })
}

fn kms_error(code: &'static str, message: &str) -> S3Error {
    let mut s3_error = S3Error::with_message(S3ErrorCode::Custom(code.into()), xml_safe(message));
    s3_error.set_status_code(StatusCode::BAD_REQUEST);
    s3_error
}

pub(crate) fn unknown_key(message: &str) -> S3Error {
    kms_error("KMS.NotFoundException", message)
}

pub(crate) fn customer_key_required() -> S3Error {
    let message = "The object or upload is encrypted with a customer key, which the request must provide.";
    S3Error::with_message(S3ErrorCode::InvalidRequest, message)
}

/// Converts the error of an operation that object lock may deny, preserving the reason in the message.
pub(crate) fn lock_error_to_s3(error: Error) -> S3Error {
    match error.code() {
        Code::NotPermitted if !error.is_safe_mode() && !error.is_read_only() => {
            S3Error::with_message(S3ErrorCode::AccessDenied, xml_safe(&error.to_string()))
        }
        _ => to_s3(error),
    }
}

/// Returns the `AccessDenied` error for a write to a snapshot.
pub(crate) fn read_only() -> S3Error {
    S3Error::with_message(
        S3ErrorCode::AccessDenied,
        "snapshots are read-only; copy the object out of .snapshot/ to change it",
    )
}

fn conflict(code: &'static str, error: &Error) -> S3Error {
    let mut s3_error = S3Error::with_message(S3ErrorCode::Custom(code.into()), xml_safe(&error.to_string()));
    s3_error.set_status_code(StatusCode::CONFLICT);
    s3_error
}

/// Escapes a message if it contains characters that are invalid in XML, as a key may.
pub(crate) fn xml_safe(text: &str) -> String {
    if xml::is_valid_text(text) { text.to_owned() } else { text.escape_debug().to_string() }
}

/// Adds the elements that `s3s` omits to an error response: `Resource`, `RequestId`, and those of an unsatisfiable `range`.
pub(crate) fn add_request_context(
    mut response: Response<Body>,
    resource: &str,
    range: Option<&HeaderValue>,
    request_id: &str,
) -> Response<Body> {
    if !response.status().is_client_error() && !response.status().is_server_error() {
        return response;
    }
    let document = response.body().bytes().and_then(|bytes| String::from_utf8(bytes.into()).ok());
    let Some(prefix) = document.as_deref().and_then(|document| document.strip_suffix("</Error>")) else {
        return response;
    };
    let element = |name: &str, text: &str| format!("<{name}>{}</{name}>", partial_escape(text));
    let mut body = prefix.to_owned();
    let content_range = response.headers().get(http::header::CONTENT_RANGE).and_then(|range| range.to_str().ok());
    if let Some(length) = content_range.and_then(|range| range.strip_prefix("bytes */")) {
        body.extend(range.and_then(|range| range.to_str().ok()).map(|range| element("RangeRequested", range)));
        // Amazon's CRT client downloads by ranges, and recognizes an empty object by this element.
        body += &element("ActualObjectSize", length);
    }
    body.extend([element("Resource", resource), element("RequestId", request_id), "</Error>".to_owned()]);
    response.headers_mut().remove(http::header::CONTENT_LENGTH);
    // `s3s` drops this header from an error that has headers of its own, and the CRT client then ignores the document.
    response.headers_mut().insert(http::header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    *response.body_mut() = Body::from(body);
    response
}

/// Returns an error with a code that `s3s` does not define.
pub(crate) fn custom(code: &'static str, status: StatusCode, message: &'static str) -> S3Error {
    let mut s3_error = S3Error::with_message(S3ErrorCode::Custom(code.into()), message);
    s3_error.set_status_code(status);
    s3_error
}

/// Returns an `InvalidArgument` error.
pub(crate) fn invalid(message: impl Into<std::borrow::Cow<'static, str>>) -> S3Error {
    S3Error::with_message(S3ErrorCode::InvalidArgument, message)
}

/// Returns a `MalformedXML` error.
pub(crate) fn malformed(message: &'static str) -> S3Error {
    S3Error::with_message(S3ErrorCode::MalformedXML, message)
}

/// Returns the `NotImplemented` error for an unsupported feature (invariant 5).
pub(crate) fn not_implemented(feature: &'static str) -> S3Error {
    S3Error::with_message(S3ErrorCode::NotImplemented, format!("{feature} is not supported"))
}

/// Serializes an error that occurred outside `s3s` as a response.
pub(crate) fn respond(error: S3Error) -> Response<Body> {
    error.to_http_response().unwrap_or_else(|error| {
        tracing::error!(%error, "cannot serialize an error response");
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
        response
    })
}
