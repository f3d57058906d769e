//! What an error of the store is to an S3 client.

use client::Error;
use http::{Response, StatusCode};
use s3s::{Body, S3Error, S3ErrorCode};
use types::Code;

use crate::protocol::xml;

/// Something in the way of a key that is to be written: S3 has no codes for it.
const IS_DIRECTORY: &str = "ExistingObjectIsDirectory";
const PARENT_IS_FILE: &str = "ObjectParentIsFile";

/// The error of an operation on an object or a bucket.
pub(crate) fn of(error: Error) -> S3Error {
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
    let mut answer = match code {
        // Amazon's own texts, which say nothing of what lies behind the key.
        S3ErrorCode::NoSuchKey
        | S3ErrorCode::NoSuchBucket
        | S3ErrorCode::NoSuchUpload
        | S3ErrorCode::PreconditionFailed
        | S3ErrorCode::AccessDenied
        | S3ErrorCode::KeyTooLongError
        | S3ErrorCode::BucketNotEmpty
        | S3ErrorCode::EntityTooLarge => S3Error::new(code),
        _ => S3Error::with_message(code, readable(&error.to_string())),
    };
    if error.code() == Code::QuotaExceeded {
        answer.set_status_code(StatusCode::FORBIDDEN);
    }
    answer
}

/// Converts the error of an operation that object lock may refuse, and keeps the reason of the refusal.
pub(crate) fn of_locked(error: Error) -> S3Error {
    match error.code() {
        Code::NotPermitted if !error.is_safe_mode() && !error.is_read_only() => {
            S3Error::with_message(S3ErrorCode::AccessDenied, readable(&error.to_string()))
        }
        _ => of(error),
    }
}

/// Returns the refusal of a change to a snapshot.
pub(crate) fn read_only() -> S3Error {
    S3Error::with_message(
        S3ErrorCode::AccessDenied,
        "snapshots are read-only; copy the object out of .snapshot/ to change it",
    )
}

fn conflict(code: &'static str, error: &Error) -> S3Error {
    let mut answer = S3Error::with_message(S3ErrorCode::Custom(code.into()), readable(&error.to_string()));
    answer.set_status_code(StatusCode::CONFLICT);
    answer
}

/// A text that may hold a key, without what an error's document cannot hold.
fn readable(text: &str) -> String {
    if xml::is_plain(text) { text.to_owned() } else { text.escape_debug().to_string() }
}

/// Says in the document of an error where it comes from, which the S3 library leaves out.
pub(crate) fn with_origin(mut response: Response<Body>, resource: &str, request_id: &str) -> Response<Body> {
    if !response.status().is_client_error() && !response.status().is_server_error() {
        return response;
    }
    let document = response.body().bytes().and_then(|bytes| String::from_utf8(bytes.into()).ok());
    let Some(told) = document.as_deref().and_then(|document| document.strip_suffix("</Error>")) else {
        return response;
    };
    let resource = resource.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    let whole = format!("{told}<Resource>{resource}</Resource><RequestId>{request_id}</RequestId></Error>");
    response.headers_mut().remove(http::header::CONTENT_LENGTH);
    *response.body_mut() = Body::from(whole);
    response
}

/// A code that the library has no name for.
pub(crate) fn custom(code: &'static str, status: StatusCode, message: &'static str) -> S3Error {
    let mut answer = S3Error::with_message(S3ErrorCode::Custom(code.into()), message);
    answer.set_status_code(status);
    answer
}

/// A request that cannot be understood.
pub(crate) fn invalid(message: impl Into<std::borrow::Cow<'static, str>>) -> S3Error {
    S3Error::with_message(S3ErrorCode::InvalidArgument, message)
}

/// Returns the refusal of a document that does not follow its schema.
pub(crate) fn malformed(message: &'static str) -> S3Error {
    S3Error::with_message(S3ErrorCode::MalformedXML, message)
}

/// Something that is not there yet, rather than ignored (invariant 5).
pub(crate) fn not_implemented(what: &'static str) -> S3Error {
    S3Error::with_message(S3ErrorCode::NotImplemented, format!("{what} is not supported"))
}

/// An error that is answered outside of the S3 library.
pub(crate) fn respond(error: S3Error) -> Response<Body> {
    error.to_http_response().unwrap_or_else(|error| {
        tracing::error!(%error, "cannot serialize an error response");
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
        response
    })
}
