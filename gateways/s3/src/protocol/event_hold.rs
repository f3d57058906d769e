//! Detects and rejects event holds. `s3s` ignores them, which would leave an object with less protection than
//! requested.

use s3s::S3Result;

use crate::protocol::failure::not_implemented;

/// Returns whether a header or a form field belongs to an event hold.
pub(crate) fn is_field(name: &str) -> bool {
    name.starts_with("x-amz-object-lock-event-hold")
}

pub(crate) fn refuse(is_requested: bool) -> S3Result<()> {
    if is_requested { Err(not_implemented("an event hold")) } else { Ok(()) }
}
