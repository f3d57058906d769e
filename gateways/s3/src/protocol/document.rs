//! Verifies request documents, such as key lists and policies, against their declared digests. `s3s` parses the
//! documents, but checks only the signed payload hash.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, Method};
use hyper::body::{Body, Frame, SizeHint};
use nonpoison::Mutex;
use s3s::{S3Error, S3Result, StdError};

use crate::protocol::digest::DigestState;
use crate::protocol::expected::{ExpectedDigests, HEADERS};

/// The subresources whose request body is a document. Completing an upload is excluded, because its checksums describe
/// the object.
const DOCUMENT_SUBRESOURCES: [&str; 18] = [
    "accelerate",
    "acl",
    "cors",
    "delete",
    "encryption",
    "legal-hold",
    "lifecycle",
    "logging",
    "notification",
    "object-lock",
    "ownershipControls",
    "policy",
    "publicAccessBlock",
    "replication",
    "requestPayment",
    "retention",
    "tagging",
    "versioning",
];
const MD5: &str = "content-md5";
/// The maximum size of a document in bytes.
pub(crate) const MAX_LENGTH: usize = 2 << 20;

/// Returns whether the request has a `Content-MD5` or a checksum header.
pub(crate) fn has_digest(headers: &HeaderMap) -> bool {
    headers.contains_key(MD5) || HEADERS.iter().any(|(_, name)| headers.contains_key(*name))
}

/// Returns the declared digests of a request, or `None` unless its body is an unchunked document with a digest.
pub(crate) fn expected(method: &Method, query: Option<&str>, headers: &HeaderMap) -> S3Result<Option<ExpectedDigests>> {
    let is_document = matches!(*method, Method::PUT | Method::POST) && has_parameter(query, &DOCUMENT_SUBRESOURCES);
    if is_document && !is_chunked(headers) && has_digest(headers) {
        ExpectedDigests::from_headers(headers).map(Some)
    } else {
        Ok(None)
    }
}

pub(crate) fn is_chunked(headers: &HeaderMap) -> bool {
    headers.get("x-amz-content-sha256").is_some_and(|value| value.as_bytes().starts_with(b"STREAMING-"))
}

/// Returns whether the body of a request is XML. That of a new bucket is left out, because only the host name distinguishes it from an object.
pub(super) fn is_xml(method: &Method, query: Option<&str>) -> bool {
    match *method {
        Method::PUT => has_parameter(query, &DOCUMENT_SUBRESOURCES) && !has_parameter(query, &["policy", "delete"]),
        Method::POST => has_parameter(query, &["delete", "uploadId"]),
        _ => false,
    }
}

/// Returns whether a request declares a document that is longer than [`MAX_LENGTH`].
pub(crate) fn is_too_long(method: &Method, query: Option<&str>, headers: &HeaderMap) -> bool {
    let length = headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse::<usize>().ok());
    length.is_some_and(|length| length > MAX_LENGTH)
        && (has_parameter(query, &DOCUMENT_SUBRESOURCES)
            || *method == Method::POST && has_parameter(query, &["uploadId"]))
}

fn has_parameter(query: Option<&str>, names: &[&str]) -> bool {
    query.unwrap_or_default().split('&').any(|pair| names.contains(&pair.split('=').next().unwrap_or_default()))
}

/// Passes the refusal of a document from its body to the server, bypassing `s3s`.
#[derive(Clone, Default)]
pub(crate) struct DocumentErrorSlot(Arc<Mutex<Option<S3Error>>>);

impl DocumentErrorSlot {
    pub(super) fn put(&self, error: S3Error) {
        *self.0.lock() = Some(error);
    }

    pub(crate) fn take(&self) -> Option<S3Error> {
        self.0.lock().take()
    }
}

/// A request body that ends with an error if it does not match its declared digests.
pub(crate) struct VerifiedBody<B> {
    body: B,
    digests: Option<(ExpectedDigests, DigestState)>,
    error_slot: DocumentErrorSlot,
}

#[derive(Debug, thiserror::Error)]
#[error("the document does not match its digest")]
struct DigestMismatch;

impl<B> VerifiedBody<B> {
    pub(crate) fn new(body: B, expected: ExpectedDigests, error_slot: DocumentErrorSlot) -> Self {
        let digests = DigestState::new(expected.selection(false));
        Self { body, digests: Some((expected, digests)), error_slot }
    }
}

impl<B> Body for VerifiedBody<B>
where
    B: Body<Data = Bytes> + Unpin,
    StdError: From<B::Error>,
{
    type Data = Bytes;
    type Error = StdError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let this = &mut *self;
        match Pin::new(&mut this.body).poll_frame(context) {
            Poll::Ready(Some(Ok(frame))) => {
                if let (Some((_, digests)), Some(data)) = (&mut this.digests, frame.data_ref()) {
                    digests.update(data);
                }
                Poll::Ready(Some(Ok(frame)))
            }
            Poll::Ready(None) => {
                let Some((expected, digests)) = this.digests.take() else { return Poll::Ready(None) };
                match expected.check(&digests.finish(), None) {
                    Ok(()) => Poll::Ready(None),
                    Err(error) => {
                        this.error_slot.put(error);
                        Poll::Ready(Some(Err(DigestMismatch.into())))
                    }
                }
            }
            Poll::Ready(Some(Err(error))) => Poll::Ready(Some(Err(error.into()))),
            Poll::Pending => Poll::Pending,
        }
    }

    /// Returns `false` until the digests have been compared.
    fn is_end_stream(&self) -> bool {
        self.digests.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt as _, Full};
    use s3s::S3ErrorCode;

    use super::*;

    async fn read_document(headers: &[(&'static str, &str)]) -> (bool, Option<S3ErrorCode>) {
        let headers: HeaderMap = headers
            .iter()
            .map(|(name, value)| ((*name).parse().expect("valid"), value.parse().expect("valid")))
            .collect();
        let expected =
            expected(&Method::POST, Some("delete="), &headers).expect("valid").expect("a digest is declared");
        let error_slot = DocumentErrorSlot::default();
        let document = VerifiedBody::new(Full::new(Bytes::from_static(b"<Delete/>")), expected, error_slot.clone());
        let is_ok = document.collect().await.is_ok();
        (is_ok, error_slot.take().map(|error| error.code().clone()))
    }

    #[tokio::test]
    async fn digest_mismatch_fails_the_body() {
        let algorithm = crate::protocol::properties::Algorithm::Crc32;
        let mut digests = DigestState::new(crate::protocol::digest::DigestSelection { algorithm, md5: true });
        digests.update(b"<Delete/>");
        let body_digests = digests.finish();
        let md5 = crate::protocol::digest::text(&body_digests.md5.expect("the MD5 was selected"));
        assert_eq!(
            read_document(&[(MD5, &md5), ("x-amz-checksum-crc32", &body_digests.checksum.value)]).await,
            (true, None)
        );
        for headers in [&[(MD5, "AAAAAAAAAAAAAAAAAAAAAA==")][..], &[(MD5, &md5), ("x-amz-checksum-crc32", "AAAAAA==")]]
        {
            assert_eq!(read_document(headers).await, (false, Some(S3ErrorCode::BadDigest)), "{headers:?}");
        }
    }

    #[test]
    fn only_documents_are_verified() {
        let headers: HeaderMap = [(MD5.parse().expect("valid"), "x".parse().expect("valid"))].into_iter().collect();
        let is_verified = |method, query| expected(&method, query, &headers).map(|expected| expected.is_some());
        let code = |result: S3Result<bool>| result.map_err(|error| error.code().clone());
        assert_eq!(code(is_verified(Method::PUT, Some("partNumber=1&uploadId=a"))), Ok(false));
        assert_eq!(code(is_verified(Method::PUT, None)), Ok(false));
        assert_eq!(code(is_verified(Method::GET, Some("policy"))), Ok(false));
        assert_eq!(code(is_verified(Method::PUT, Some("policy"))), Err(S3ErrorCode::InvalidDigest));
        assert!(expected(&Method::PUT, Some("policy"), &HeaderMap::new()).expect("valid").is_none());
    }
}
