//! Keeps a copy of the request documents in which `s3s` would ignore elements that matter.

use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{Extensions, Method};
use http_body_util::BodyExt as _;
use hyper::body::Frame;
use nonpoison::Mutex;
use s3s::Body;

use crate::protocol::document::MAX_LENGTH;
use crate::protocol::query;

const SUBRESOURCES: [&str; 2] = ["notification", "retention"];

#[derive(Clone, Default)]
struct RawDocument(Arc<Mutex<Vec<u8>>>);

/// Copies such a document while `s3s` reads it. Other bodies are returned unchanged.
pub(crate) fn capture(head: &mut Parts, body: Body) -> Body {
    if head.method != Method::PUT || !SUBRESOURCES.iter().any(|name| query::has(head.uri.query(), name)) {
        return body;
    }
    let document = RawDocument::default();
    head.extensions.insert(document.clone());
    Body::http_body_unsync(body.map_frame(move |frame: Frame<Bytes>| {
        let mut copy = document.0.lock();
        if let Some(data) = frame.data_ref().filter(|_| copy.len() < MAX_LENGTH) {
            copy.extend_from_slice(data);
        }
        frame
    }))
}

/// Returns the bytes that [`capture`] has copied. They have no framing, because `s3s` refuses documents in `aws-chunked`.
pub(crate) fn bytes(extensions: &Extensions) -> Vec<u8> {
    extensions.get::<RawDocument>().map(|document| document.0.lock().clone()).unwrap_or_default()
}
