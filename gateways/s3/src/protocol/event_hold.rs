//! Detects and rejects event holds. `s3s` ignores them, which would leave an object with less protection than
//! requested.

use http::Extensions;
use s3s::S3Result;

use crate::protocol::failure::not_implemented;
use crate::protocol::raw_document;

/// The common prefix of the XML elements of an event hold.
const ELEMENT: &[u8] = b"EventHold";

/// Returns whether a header or a form field belongs to an event hold.
pub(crate) fn is_field(name: &str) -> bool {
    name.starts_with("x-amz-object-lock-event-hold")
}

/// Returns whether the document of a request has an event hold.
pub(crate) fn is_in_document(extensions: &Extensions) -> bool {
    raw_document::bytes(extensions).windows(ELEMENT.len()).any(|bytes| bytes == ELEMENT)
}

pub(crate) fn refuse(is_requested: bool) -> S3Result<()> {
    if is_requested { Err(not_implemented("an event hold")) } else { Ok(()) }
}
