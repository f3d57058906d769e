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
use crate::protocol::{dialect, failure, xml_check};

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
    /// The children of the root that are read, or that request nothing.
    const ELEMENTS: &[&str];

    fn replace_document(&mut self, xml: &[u8]) -> S3Result<()>;
}

/// Handles what `s3s` has skipped in the document of a request. It refuses unknown children of the root (invariant 5), and reads the
/// document again if it has CDATA sections.
pub(crate) fn with_whole_document<T: XmlInput>(mut request: S3Request<T>) -> S3Result<S3Request<T>> {
    let Some(document) = request.extensions.get::<RawDocument>().cloned() else { return Ok(request) };
    let document = document.0.lock();
    if let Some(name) = xml_check::unknown_request(&document, T::ELEMENTS) {
        let message = failure::xml_safe(&format!("The element <{name}> is not supported."));
        return Err(S3Error::with_message(S3ErrorCode::NotImplemented, message));
    }
    if let Some(xml) = xml_check::expand_cdata(&document) {
        request.input.replace_document(&dialect::standard_document(&xml))?;
    }
    Ok(request)
}

fn parse<T: for<'xml> Deserialize<'xml>>(xml: &[u8]) -> S3Result<T> {
    T::deserialize(&mut Deserializer::new(xml)).map_err(|_| S3Error::new(S3ErrorCode::MalformedXML))
}

macro_rules! xml_inputs {
    ($($input:ident.$field:ident = $wrap:expr => $elements:expr,)+) => {
        $(impl XmlInput for dto::$input {
            const ELEMENTS: &[&str] = &$elements;

            fn replace_document(&mut self, xml: &[u8]) -> S3Result<()> {
                self.$field = $wrap(parse(xml)?);
                Ok(())
            }
        })+
    };
}

xml_inputs! {
    CompleteMultipartUploadInput.multipart_upload = Some => ["Part"],
    DeleteObjectsInput.delete = identity => ["Object", "Quiet"],
    PutBucketAclInput.access_control_policy = Some => ["AccessControlList", "Owner"],
    PutBucketCorsInput.cors_configuration = identity => ["CORSRule"],
    PutBucketEncryptionInput.server_side_encryption_configuration = identity => ["Rule"],
    // MinIO adds the time of the last change to the rules that it exports.
    PutBucketLifecycleConfigurationInput.lifecycle_configuration = Some => ["Rule", "ExpiryUpdatedAt"],
    PutBucketNotificationConfigurationInput.notification_configuration = identity => ["QueueConfiguration", "TopicConfiguration"],
    PutBucketOwnershipControlsInput.ownership_controls = identity => ["Rule"],
    PutBucketRequestPaymentInput.request_payment_configuration = identity => ["Payer"],
    PutBucketTaggingInput.tagging = identity => ["TagSet"],
    PutBucketVersioningInput.versioning_configuration = identity => ["MfaDelete", "Status"],
    PutObjectAclInput.access_control_policy = Some => ["AccessControlList", "Owner"],
    PutObjectLegalHoldInput.legal_hold = Some => ["Status"],
    PutObjectLockConfigurationInput.object_lock_configuration = Some => ["ObjectLockEnabled", "Rule"],
    PutObjectRetentionInput.retention = Some => ["Mode", "RetainUntilDate"],
    PutObjectTaggingInput.tagging = identity => ["TagSet"],
    PutPublicAccessBlockInput.public_access_block_configuration = identity
        => ["BlockPublicAcls", "BlockPublicPolicy", "IgnorePublicAcls", "RestrictPublicBuckets"],
}
