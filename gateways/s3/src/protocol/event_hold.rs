//! Detects and rejects event holds. `s3s` ignores them, which would leave an object with less protection than
//! requested.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use http::request::Parts;
use http::{Extensions, Method};
use http_body_util::BodyExt as _;
use hyper::body::Frame;
use s3s::{Body, S3Result};

use crate::protocol::failure::not_implemented;

/// The common prefix of the XML elements of an event hold.
const ELEMENT: &[u8] = b"EventHold";

/// The request extension that records whether a retention document has an event hold.
#[derive(Clone, Default)]
struct EventHoldFlag(Arc<AtomicBool>);

/// Returns whether a header or a form field belongs to an event hold.
pub(crate) fn is_field(name: &str) -> bool {
    name.starts_with("x-amz-object-lock-event-hold")
}

/// Scans the body of `PutObjectRetention` while `s3s` reads it. Other bodies are returned unchanged.
pub(crate) fn scan_document(head: &mut Parts, body: Body) -> Body {
    if head.method != Method::PUT || !super::query::has(head.uri.query(), "retention") {
        return body;
    }
    let flag = EventHoldFlag::default();
    let mut window = Vec::new();
    head.extensions.insert(flag.clone());
    Body::http_body_unsync(body.map_frame(move |frame: Frame<Bytes>| {
        if let Some(data) = frame.data_ref() {
            window.extend_from_slice(data);
            flag.0.fetch_or(window.windows(ELEMENT.len()).any(|bytes| bytes == ELEMENT), Ordering::Relaxed);
            // The name may continue in the next frame.
            window.drain(..window.len().saturating_sub(ELEMENT.len()));
        }
        frame
    }))
}

/// Returns whether [`scan_document`] has found an event hold.
pub(crate) fn is_in_document(extensions: &Extensions) -> bool {
    extensions.get::<EventHoldFlag>().is_some_and(|flag| flag.0.load(Ordering::Relaxed))
}

pub(crate) fn refuse(is_requested: bool) -> S3Result<()> {
    if is_requested { Err(not_implemented("an event hold")) } else { Ok(()) }
}
