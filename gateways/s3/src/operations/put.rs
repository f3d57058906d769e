//! The `PutObject` operation.

use bytes::Bytes;
use client::objects::{PutOptions, Stored, TAGS};
use futures::StreamExt as _;
use http::{HeaderMap, StatusCode};
use s3s::dto::{ChecksumType, ETag, PutObjectInput, PutObjectOutput, StorageClass, StreamingBlob};
use s3s::header;
use s3s::stream::aws_chunked_stream::AwsChunkedStreamError;
use s3s::stream::upload_stream::UploadStreamError;
use s3s::{BodySizeLimitExceeded, S3Error, S3ErrorCode, S3Request, S3Result, StdError};

use super::content_writer::{BodySink, ContentWriter, WrittenContent};
use super::unsupported::{acl_of, properties_of, refuse_redirect};
use super::{encryption, lifecycle, lock, storage_class};
use crate::auth::access::S3Caller;
use crate::protocol::condition;
use crate::protocol::digest::{BodyDigests, DigestSelection, Digester};
use crate::protocol::expected::ExpectedDigests;
use crate::protocol::failure::{self, invalid, not_implemented};
use crate::protocol::lock::lock_of;
use crate::protocol::properties::{Checksum, Properties, set_checksum};
use crate::protocol::sse::object::{ObjectEncryption, set_encryption};
use crate::protocol::sse::request::encryption_of;
use crate::protocol::tagging::{self, parse_request_tags};
use crate::protocol::{key, version};

/// The maximum size of user-defined metadata in bytes, as in S3.
const MAX_METADATA_SIZE: usize = 2 << 10;
/// The header with the length of a body without its chunk framing.
const DECODED_LENGTH: &str = "x-amz-decoded-content-length";

/// Returns the headers that `s3s` omits from the response to a form upload.
pub(crate) fn form_headers(output: &PutObjectOutput) -> HeaderMap {
    let headers = [
        (header::X_AMZ_VERSION_ID, output.version_id.as_deref()),
        (header::X_AMZ_EXPIRATION, output.expiration.as_deref()),
        (header::X_AMZ_SERVER_SIDE_ENCRYPTION, output.server_side_encryption.as_ref().map(|name| name.as_str())),
        (header::X_AMZ_SERVER_SIDE_ENCRYPTION_AWS_KMS_KEY_ID, output.ssekms_key_id.as_deref()),
        (header::X_AMZ_SERVER_SIDE_ENCRYPTION_CONTEXT, output.ssekms_encryption_context.as_deref()),
        (header::X_AMZ_SERVER_SIDE_ENCRYPTION_BUCKET_KEY_ENABLED, output.bucket_key_enabled.map(|_| "true")),
        (header::X_AMZ_SERVER_SIDE_ENCRYPTION_CUSTOMER_ALGORITHM, output.sse_customer_algorithm.as_deref()),
        (header::X_AMZ_SERVER_SIDE_ENCRYPTION_CUSTOMER_KEY_MD5, output.sse_customer_key_md5.as_deref()),
    ];
    headers.into_iter().filter_map(|(name, value)| Some((name, value?.parse().ok()?))).collect()
}

pub(crate) async fn object(
    caller: &S3Caller,
    request: S3Request<PutObjectInput>,
    md5_etags: bool,
) -> S3Result<PutObjectOutput> {
    let S3Request { mut input, headers, trailing_headers, .. } = request;
    key::check(&input.key)?;
    refuse_unsupported(&input)?;
    // MinIO stores the entries of such an archive instead of the archive. For Amazon, the header is ordinary metadata.
    if caller.buckets().compatibility().is_minio() && headers.contains_key("x-amz-meta-snowball-auto-extract") {
        return Err(not_implemented("the extraction of an archive"));
    }
    let caller = storage_class::with_class(caller, input.storage_class.as_ref().map(StorageClass::as_str)).await?;
    let (caller, encryption) = &encryption::choose(caller, (&input.bucket, &input.key), encryption_of!(input)?).await?;
    let lock = lock_of!(input)?;
    lock::check_new(caller, &input.bucket, &input.key, lock).await?;
    let canned_acl = caller.check_acl(&input.bucket, acl_of!(input)).await?;
    let condition = condition::for_write(input.if_match.as_ref(), input.if_none_match.as_ref())?;
    let expected = ExpectedDigests::from_input(&input, &headers)?;
    let properties = properties_of!(input);
    check_metadata(&properties)?;
    let attributes = tags(input.tagging.as_deref())?;
    let length = declared_length(input.content_length, &headers)?;
    let body = input.body.take().unwrap_or_else(|| StreamingBlob::from_bytes(Bytes::new()));
    let tags = stored_tags(&attributes);
    let (stored, version, digests) = if input.key.ends_with('/') {
        let digests = digest_empty(body, expected.selection(false)).await?;
        expected.check(&digests, trailing_headers.as_ref())?;
        let options = PutOptions { etag: None, properties: properties.encode(), attributes, condition };
        let result = caller.objects.put(&input.bucket, input.key.as_bytes(), Bytes::new(), options).await;
        (result.map_err(failure::to_s3)?, None, digests)
    } else {
        let writer =
            caller.objects.writer(&input.bucket, input.key.as_bytes(), length).await.map_err(failure::to_s3)?;
        let selection = expected.selection(md5_etags && !encryption.hides_md5());
        let content = receive(ContentWriter::new(writer, selection, encryption)?, body, length).await?;
        expected.check(&content.digests, trailing_headers.as_ref())?;
        let options = content.describe(properties, PutOptions { attributes, condition, ..PutOptions::default() })?;
        let new_object = content.sink.finish_version(options, lock).await.map_err(failure::to_s3)?;
        (new_object.value, new_object.version, content.digests)
    };
    caller.set_new_acl(canned_acl, stored.attributes.inode).await?;
    let expiration = lifecycle::expiration(caller, (&input.bucket, &input.key), &stored.attributes, &tags).await;
    Ok(PutObjectOutput {
        version_id: version::header(version),
        expiration,
        ..build_output(&stored, &digests.checksum, encryption)
    })
}

/// Returns the declared length of the body, or `None` for a form upload, whose file ends with the form. Fails with
/// `MissingContentLength` if there is no length header.
pub(super) fn declared_length(content_length: Option<i64>, headers: &HeaderMap) -> S3Result<Option<u64>> {
    let decoded_length = headers.get(DECODED_LENGTH).and_then(|value| value.to_str().ok()?.parse().ok());
    match content_length.and_then(|length| u64::try_from(length).ok()).or(decoded_length) {
        Some(length) => Ok(Some(length)),
        None if headers.contains_key(http::header::CONTENT_LENGTH) => Ok(None),
        None => Err(S3Error::new(S3ErrorCode::MissingContentLength)),
    }
}

fn build_output(stored: &Stored, checksum: &Checksum, encryption: &ObjectEncryption) -> PutObjectOutput {
    let mut output = PutObjectOutput { e_tag: Some(ETag::Strong(stored.etag.clone())), ..Default::default() };
    output.checksum_type = Some(ChecksumType::from_static(ChecksumType::FULL_OBJECT));
    set_checksum!(output, checksum.clone());
    set_encryption!(output, encryption);
    output.ssekms_encryption_context = encryption.context();
    output
}

/// Streams a request body into `writer`, and checks its declared length.
pub(super) async fn receive<S: BodySink>(
    mut writer: ContentWriter<'_, S>,
    mut body: StreamingBlob,
    length: Option<u64>,
) -> S3Result<WrittenContent<'_, S>> {
    while let Some(chunk) = body.next().await {
        writer.write(chunk.map_err(body_error)?).await?;
    }
    let content = writer.finish().await?;
    if length.is_some_and(|length| length != content.length) {
        return Err(S3Error::new(S3ErrorCode::IncompleteBody));
    }
    Ok(content)
}

/// Returns the digests of the body of a directory object. Fails unless the body is empty.
async fn digest_empty(mut body: StreamingBlob, selection: DigestSelection) -> S3Result<BodyDigests> {
    while let Some(chunk) = body.next().await {
        if !chunk.map_err(body_error)?.is_empty() {
            return Err(invalid("a key that ends with a slash is a directory and cannot have content"));
        }
    }
    Digester::new(selection).finish().await.map_err(S3Error::internal_error)
}

fn body_error(error: StdError) -> S3Error {
    if error.downcast_ref::<BodySizeLimitExceeded>().is_some() {
        return S3Error::new(S3ErrorCode::EntityTooLarge);
    }
    if let Some(UploadStreamError::Sha256Mismatch) = error.downcast_ref::<UploadStreamError>() {
        let message = "The provided 'x-amz-content-sha256' header does not match what was computed.";
        return failure::custom("XAmzContentSHA256Mismatch", StatusCode::BAD_REQUEST, message);
    }
    match error.downcast_ref::<AwsChunkedStreamError>() {
        Some(AwsChunkedStreamError::SignatureMismatch) => S3Error::new(S3ErrorCode::SignatureDoesNotMatch),
        Some(AwsChunkedStreamError::ChunkDataTooLarge(..)) => S3Error::new(S3ErrorCode::EntityTooLarge),
        Some(_) | None => S3Error::with_message(S3ErrorCode::IncompleteBody, error.to_string()),
    }
}

fn refuse_unsupported(input: &PutObjectInput) -> S3Result<()> {
    refuse_redirect(input.website_redirect_location.as_deref())?;
    let has_unsupported_checksum = input.checksum_sha512.is_some()
        || input.checksum_md5.is_some()
        || input.checksum_xxhash3.is_some()
        || input.checksum_xxhash64.is_some()
        || input.checksum_xxhash128.is_some();
    if has_unsupported_checksum {
        return Err(not_implemented("this checksum algorithm"));
    }
    if input.write_offset_bytes.is_some() {
        return Err(not_implemented("appending at an offset"));
    }
    Ok(())
}

pub(crate) fn check_metadata(properties: &Properties) -> S3Result<()> {
    if properties.metadata_size() > MAX_METADATA_SIZE {
        return Err(S3Error::new(S3ErrorCode::MetadataTooLarge));
    }
    Ok(())
}

/// Validates the tags of a request and returns them as an extended attribute. The list is empty if there are no tags.
pub(crate) fn tags(header: Option<&str>) -> S3Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let tags = parse_request_tags(header)?;
    tagging::check(&tags, tagging::TagLimits::OBJECT)?;
    Ok(if tags.is_empty() { Vec::new() } else { vec![(TAGS.to_vec(), tagging::query(&tags))] })
}

/// Returns the stored form of the tags among the attributes of a new object.
pub(super) fn stored_tags(attributes: &[(Vec<u8>, Vec<u8>)]) -> Vec<u8> {
    attributes.iter().find(|(name, _)| name == TAGS).map(|(_, tags)| tags.clone()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn body_length_must_be_declared() {
        let with_header = |name: &'static str| {
            let headers: HeaderMap =
                [(name.parse().expect("valid"), "7".parse().expect("valid"))].into_iter().collect();
            move |length| declared_length(length, &headers).map_err(|error| error.code().clone())
        };
        assert_eq!(with_header("content-length")(Some(7)), Ok(Some(7)));
        assert_eq!(with_header(DECODED_LENGTH)(None), Ok(Some(7)));
        assert_eq!(with_header("content-length")(None), Ok(None), "a form has no declared file length");
        assert_eq!(with_header("x-other")(None), Err(S3ErrorCode::MissingContentLength));
    }

    #[test]
    fn tags_are_accepted_as_query_or_xml() {
        let document = "<Tagging><TagSet><Tag><Key>a b</Key><Value>1</Value></Tag></TagSet></Tagging>";
        let attributes = vec![(TAGS.to_vec(), b"a%20b=1".to_vec())];
        assert_eq!(
            [tags(Some("a%20b=1")), tags(Some(document))].map(|tags| tags.ok()),
            [Some(attributes.clone()), Some(attributes)]
        );
        assert_eq!(tags(Some("<Tagging>")).expect_err("refused").code(), &S3ErrorCode::MalformedXML);
        assert_eq!(tags(None).ok(), Some(Vec::new()));
    }
}
