//! Keeps a copy of each XML document of a request, and checks it before `s3s` reads it.

use std::convert::identity;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::Extensions;
use http::request::Parts;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use nonpoison::Mutex;
use s3s::xml::{Deserialize, Deserializer};
use s3s::{Body, S3Error, S3ErrorCode, S3Request, S3Result, StdError, dto};

use crate::protocol::document::{self, DocumentErrorSlot, MAX_LENGTH};
use crate::protocol::xml_check;

#[derive(Clone, Default)]
struct RawDocument(Arc<Mutex<Vec<u8>>>);

/// A body that copies its bytes, and ends with an error if they fail the check.
struct CheckedBody {
    body: Body,
    /// `None` after the check.
    document: Option<RawDocument>,
    error_slot: DocumentErrorSlot,
}

impl HttpBody for CheckedBody {
    type Data = Bytes;
    type Error = StdError;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, StdError>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        if frame.is_none()
            && let Some(document) = self.document.take()
            && let Err(problem) = xml_check::check(&document.0.lock())
        {
            self.error_slot.put(S3Error::with_message(S3ErrorCode::MalformedXML, problem.to_string()));
            return Poll::Ready(Some(Err(problem.into())));
        }
        if let (Some(Ok(frame)), Some(document)) = (&frame, &self.document) {
            let mut copy = document.0.lock();
            // `s3s` refuses a longer one before its end.
            if let Some(data) = frame.data_ref().filter(|_| copy.len() < MAX_LENGTH) {
                copy.extend_from_slice(data);
            }
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.document.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        HttpBody::size_hint(&self.body)
    }
}

/// Copies an XML document while `s3s` receives it, and checks it at its end. Other bodies are returned unchanged.
pub(crate) fn capture(head: &mut Parts, body: Body, error_slot: DocumentErrorSlot) -> Body {
    if !document::is_xml(&head.method, head.uri.query()) || document::is_chunked(&head.headers) {
        return body;
    }
    let document = RawDocument::default();
    head.extensions.insert(document.clone());
    Body::http_body_unsync(CheckedBody { body, document: Some(document), error_slot })
}

/// Returns the bytes that [`capture`] has copied. They have no framing, because `s3s` refuses documents in `aws-chunked`.
pub(crate) fn bytes(extensions: &Extensions) -> Vec<u8> {
    extensions.get::<RawDocument>().map(|document| document.0.lock().clone()).unwrap_or_default()
}

/// The input of an operation that has a document.
pub(crate) trait XmlInput {
    fn replace_document(&mut self, xml: &[u8]) -> S3Result<()>;
}

/// Reads the document of a request again if it has CDATA sections. They cannot be replaced earlier, because the signature covers them.
pub(crate) fn with_cdata<T: XmlInput>(mut request: S3Request<T>) -> S3Result<S3Request<T>> {
    let document = request.extensions.get::<RawDocument>();
    if let Some(xml) = document.and_then(|document| xml_check::expand_cdata(&document.0.lock())) {
        request.input.replace_document(&xml)?;
    }
    Ok(request)
}

fn parse<T: for<'xml> Deserialize<'xml>>(xml: &[u8]) -> S3Result<T> {
    T::deserialize(&mut Deserializer::new(xml)).map_err(|_| S3Error::new(S3ErrorCode::MalformedXML))
}

macro_rules! xml_inputs {
    ($($input:ident.$field:ident = $wrap:expr,)+) => {
        $(impl XmlInput for dto::$input {
            fn replace_document(&mut self, xml: &[u8]) -> S3Result<()> {
                self.$field = $wrap(parse(xml)?);
                Ok(())
            }
        })+
    };
}

xml_inputs! {
    CompleteMultipartUploadInput.multipart_upload = Some,
    DeleteObjectsInput.delete = identity,
    PutBucketAclInput.access_control_policy = Some,
    PutBucketCorsInput.cors_configuration = identity,
    PutBucketEncryptionInput.server_side_encryption_configuration = identity,
    PutBucketLifecycleConfigurationInput.lifecycle_configuration = Some,
    PutBucketNotificationConfigurationInput.notification_configuration = identity,
    PutBucketOwnershipControlsInput.ownership_controls = identity,
    PutBucketRequestPaymentInput.request_payment_configuration = identity,
    PutBucketTaggingInput.tagging = identity,
    PutBucketVersioningInput.versioning_configuration = identity,
    PutObjectAclInput.access_control_policy = Some,
    PutObjectLegalHoldInput.legal_hold = Some,
    PutObjectLockConfigurationInput.object_lock_configuration = Some,
    PutObjectRetentionInput.retention = Some,
    PutObjectTaggingInput.tagging = identity,
    PutPublicAccessBlockInput.public_access_block_configuration = identity,
}
