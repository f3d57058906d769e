//! Creating and aborting multipart uploads, and uploading their parts.

use bytes::Bytes;
use client::objects::{ObjectLock, PartWriter, UploadName};
use http::HeaderMap;
use s3s::dto::{
    AbortMultipartUploadInput, AbortMultipartUploadOutput, ChecksumAlgorithm, ChecksumType, CreateMultipartUploadInput,
    CreateMultipartUploadOutput, ETag, StreamingBlob, UploadPartInput, UploadPartOutput,
};
use s3s::{S3Error, S3ErrorCode, S3Request, S3Result};

use super::content_writer::ContentWriter;
use super::unsupported::{acl_of, properties_of, refuse_redirect};
use super::{encryption, lock, put, storage_class};
use crate::auth::access::S3Caller;
use crate::auth::acl::CannedAcl;
use crate::protocol::digest::DigestSelection;
use crate::protocol::expected::ExpectedDigests;
use crate::protocol::failure::{self, invalid, not_implemented};
use crate::protocol::key;
use crate::protocol::lock::lock_of;
use crate::protocol::parts::{ChecksumKind, UploadMetadata};
use crate::protocol::properties::{Algorithm, declared_checksums, set_checksum};
use crate::protocol::sse::customer_key::{self, CustomerKey, customer_key_of, random_salt};
use crate::protocol::sse::object::{ObjectEncryption, set_encryption};
use crate::protocol::sse::request::encryption_of;
use crate::protocol::stored::StoredMetadata as _;

/// The maximum number of parts of an upload, as in S3.
const MAX_PARTS: i32 = types::limits::MAX_PARTS as i32;
/// The maximum size of a part in bytes, as in S3.
const MAX_PART_SIZE: u64 = 5 << 30;

pub(crate) async fn create(
    caller: &S3Caller,
    input: &CreateMultipartUploadInput,
) -> S3Result<CreateMultipartUploadOutput> {
    key::check(&input.key)?;
    refuse_redirect(input.website_redirect_location.as_deref())?;
    let storage_class = input.storage_class.as_ref().map(|class| class.as_str().to_ascii_uppercase());
    let caller = storage_class::with_class(caller, storage_class.as_deref()).await?;
    let requested = encryption_of!(input)?;
    let condition_headers = Some(requested.condition_headers()).filter(|headers| !headers.is_empty());
    let (caller, encryption) = &encryption::choose(caller, (&input.bucket, &input.key), requested).await?;
    let lock = lock_of!(input)?;
    lock::check_new(caller, &input.bucket, &input.key, lock).await?;
    let canned_acl = caller.check_acl(&input.bucket, acl_of!(input)).await?;
    let acl = (canned_acl != CannedAcl::Owner).then(|| canned_acl.name().to_owned());
    let algorithm = input.checksum_algorithm.as_ref().map(|name| algorithm(name.as_str())).transpose()?;
    let kind = parse_checksum_type(algorithm, input.checksum_type.as_ref())?;
    let properties = properties_of!(input);
    put::check_metadata(&properties)?;
    put::tags(input.tagging.as_deref())?;
    let tags = input.tagging.clone().filter(|tags| !tags.is_empty());
    let lock = (lock != ObjectLock::default()).then_some(lock);
    let managed = encryption.managed.clone();
    let verifier =
        encryption.customer_key.as_ref().map(|key| random_salt().map(|salt| key.verifier(salt))).transpose()?;
    let metadata = UploadMetadata {
        properties,
        tags,
        algorithm,
        kind,
        acl,
        lock,
        storage_class,
        managed,
        condition_headers,
        verifier,
    };
    let upload = caller.objects.create_upload(&input.bucket, input.key.as_bytes(), metadata.to_bytes()).await;
    let upload = upload.map_err(failure::to_s3)?;
    let mut output = CreateMultipartUploadOutput {
        bucket: Some(input.bucket.clone()),
        key: Some(input.key.clone()),
        upload_id: Some(upload.id.to_string()),
        checksum_algorithm: algorithm.map(|algorithm| ChecksumAlgorithm::from_static(algorithm.name())),
        checksum_type: kind.map(|kind| ChecksumType::from_static(kind.name())),
        ssekms_encryption_context: encryption.context(),
        ..Default::default()
    };
    set_encryption!(output, encryption);
    Ok(output)
}

/// Parses the name of a checksum algorithm. minio-java writes it in lower case.
pub(super) fn algorithm(name: &str) -> S3Result<Algorithm> {
    let name = name.to_ascii_uppercase();
    Algorithm::of_name(&name).ok_or_else(|| match name.as_str() {
        "SHA512" | "MD5" | "XXHASH3" | "XXHASH64" | "XXHASH128" => not_implemented("this checksum algorithm"),
        _ => S3Error::with_message(
            S3ErrorCode::InvalidRequest,
            "Checksum algorithm provided is unsupported. Please try again with any of the valid types: \
             [CRC32, CRC32C, CRC64NVME, SHA1, SHA256]",
        ),
    })
}

fn parse_checksum_type(
    algorithm: Option<Algorithm>,
    requested_type: Option<&ChecksumType>,
) -> S3Result<Option<ChecksumKind>> {
    let reject = |message: String| Err(S3Error::with_message(S3ErrorCode::InvalidRequest, message));
    let requested_type = match requested_type.map(ChecksumType::as_str) {
        None => None,
        Some(ChecksumType::COMPOSITE) => Some(ChecksumKind::Composite),
        Some(ChecksumType::FULL_OBJECT) => Some(ChecksumKind::FullObject),
        Some(other) => return reject(format!("{other:?} is not a checksum type")),
    };
    match (algorithm, requested_type) {
        (None, None) => Ok(None),
        (None, Some(_)) => reject("a checksum type needs a checksum algorithm".to_owned()),
        (Some(algorithm), None) => Ok(Some(ChecksumKind::default_for(algorithm))),
        (Some(algorithm), Some(kind)) if kind.supports(algorithm) => Ok(Some(kind)),
        (Some(algorithm), Some(kind)) => {
            let kind = kind.name();
            let algorithm = algorithm.name();
            reject(format!("The {kind} checksum type cannot be used with the {algorithm} checksum algorithm."))
        }
    }
}

/// Returns the upload that a request addresses. A malformed id is reported as `NoSuchUpload`.
pub(super) fn name(bucket: &str, key: &str, id: &str) -> S3Result<UploadName> {
    key::check(key)?;
    let id = id.parse().map_err(|_| S3Error::new(S3ErrorCode::NoSuchUpload))?;
    Ok(UploadName { bucket: bucket.to_owned(), key: key.as_bytes().to_vec(), id })
}

/// Validates a part number.
pub(super) fn number(number: i32) -> S3Result<u16> {
    match u16::try_from(number) {
        Ok(part_number) if (1..=MAX_PARTS).contains(&number) => Ok(part_number),
        Ok(_) | Err(_) => Err(invalid(format!("Part number must be an integer between 1 and {MAX_PARTS}, inclusive"))),
    }
}

/// Returns the encryption of an upload. The caller has verified the customer key, if the request has one.
pub(super) async fn upload_encryption(
    caller: &S3Caller,
    bucket: &str,
    metadata: &UploadMetadata,
    named_key: Option<String>,
    customer_key: Option<CustomerKey>,
) -> S3Result<ObjectEncryption> {
    match metadata.verifier {
        Some(_) => Ok(ObjectEncryption { customer_key, ..ObjectEncryption::default() }),
        None => encryption::describe(caller, bucket, named_key, metadata.managed.clone()).await,
    }
}

/// A part to be written, with the settings of its upload.
pub(super) struct PartDestination {
    /// The caller, with the storage class of the upload.
    pub(super) caller: S3Caller,
    pub(super) upload: UploadName,
    pub(super) number: u16,
    pub(super) algorithm: Option<Algorithm>,
    pub(super) encryption: ObjectEncryption,
}

impl PartDestination {
    /// Loads the settings of an upload, and verifies the customer key against them.
    pub(super) async fn load(
        caller: &S3Caller,
        upload: UploadName,
        part_number: i32,
        customer_key: Option<CustomerKey>,
    ) -> S3Result<Self> {
        let number = number(part_number)?;
        let (page, named_key) = caller.objects.parts_with_key(&upload, 0, 0).await.map_err(failure::to_s3)?;
        let metadata = UploadMetadata::from_bytes(&page.upload.properties)?;
        customer_key::verify(customer_key.as_ref(), metadata.verifier.as_ref())?;
        let encryption = upload_encryption(caller, &upload.bucket, &metadata, named_key, customer_key).await?;
        let caller = storage_class::with_class(caller, metadata.storage_class.as_deref()).await?;
        Ok(Self { caller, upload, number, algorithm: metadata.algorithm, encryption })
    }

    pub(super) async fn writer(&self, selection: DigestSelection) -> S3Result<ContentWriter<'_, PartWriter>> {
        let writer = self.caller.objects.part_writer(&self.upload, self.number).await.map_err(failure::to_s3)?;
        ContentWriter::new(writer, selection, &self.encryption)
    }
}

pub(crate) async fn part(caller: &S3Caller, request: S3Request<UploadPartInput>) -> S3Result<UploadPartOutput> {
    let S3Request { mut input, headers, trailing_headers, .. } = request;
    let body = input.body.take().unwrap_or_else(|| StreamingBlob::from_bytes(Bytes::new()));
    let length = put::declared_length(input.content_length, &headers)?;
    check_length(length)?;
    let upload = name(&input.bucket, &input.key, &input.upload_id)?;
    let part = PartDestination::load(caller, upload, input.part_number, customer_key_of!(input)?).await?;
    let expected = expected_digests(&input, &headers, part.algorithm)?;
    let writer = part.writer(expected.selection(!part.encryption.hides_md5())).await?;
    let content = put::receive(writer, body, length).await?;
    check_length(Some(content.length))?;
    expected.check(&content.digests, trailing_headers.as_ref())?;
    let checksum = content.digests.checksum.clone();
    let e_tag = Some(ETag::Strong(content.store().await?.etag));
    let mut output = UploadPartOutput { e_tag, ..Default::default() };
    set_checksum!(output, checksum);
    set_encryption!(output, part.encryption);
    Ok(output)
}

/// Returns the expected digests of a part, which must use the algorithm of its upload.
fn expected_digests(
    input: &UploadPartInput,
    headers: &HeaderMap,
    required: Option<Algorithm>,
) -> S3Result<ExpectedDigests> {
    let mut expected = ExpectedDigests::parse(input.content_md5.as_deref(), declared_checksums!(input), headers)?;
    match required {
        Some(algorithm) if !expected.has_checksum() => expected.algorithm = algorithm,
        Some(algorithm) if algorithm != expected.algorithm => {
            let upload_algorithm = algorithm.name();
            let part_algorithm = expected.algorithm.name();
            let message = format!(
                "Checksum Type mismatch occurred, expected checksum Type: {upload_algorithm}, actual checksum Type: {part_algorithm}"
            );
            return Err(S3Error::with_message(S3ErrorCode::InvalidRequest, message));
        }
        Some(_) | None => {}
    }
    Ok(expected)
}

fn check_length(length: Option<u64>) -> S3Result<()> {
    match length {
        Some(length) if length > MAX_PART_SIZE => Err(S3Error::new(S3ErrorCode::EntityTooLarge)),
        Some(_) | None => Ok(()),
    }
}

pub(crate) async fn abort(
    caller: &S3Caller,
    input: &AbortMultipartUploadInput,
) -> S3Result<AbortMultipartUploadOutput> {
    if input.if_match_initiated_time.is_some() {
        return Err(not_implemented("a condition on time"));
    }
    let upload = name(&input.bucket, &input.key, &input.upload_id)?;
    caller.objects.abort_upload(&upload).await.map_err(failure::to_s3)?;
    Ok(AbortMultipartUploadOutput::default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checksum_type_must_suit_algorithm() {
        let checksum_type = |name: &'static str| Some(ChecksumType::from_static(name));
        let kinds =
            |algorithm, requested: Option<ChecksumType>| parse_checksum_type(algorithm, requested.as_ref()).ok();
        assert_eq!(kinds(None, None), Some(None));
        assert_eq!(kinds(None, checksum_type("COMPOSITE")), None);
        assert_eq!(kinds(Some(Algorithm::Crc32), None), Some(Some(ChecksumKind::Composite)));
        assert_eq!(kinds(Some(Algorithm::Crc32), checksum_type("FULL_OBJECT")), Some(Some(ChecksumKind::FullObject)));
        assert_eq!(kinds(Some(Algorithm::Crc64Nvme), None), Some(Some(ChecksumKind::FullObject)));
        assert_eq!(kinds(Some(Algorithm::Crc64Nvme), checksum_type("COMPOSITE")), None);
        assert_eq!(kinds(Some(Algorithm::Sha256), checksum_type("FULL_OBJECT")), None);
        assert_eq!(kinds(Some(Algorithm::Sha1), checksum_type("WHOLE")), None);
        assert_eq!(algorithm("CRC32C").ok(), Some(Algorithm::Crc32c));
        assert_eq!(*algorithm("SHA512").expect_err("unsupported").code(), S3ErrorCode::NotImplemented);
        assert_eq!(*algorithm("CRC7").expect_err("unknown").code(), S3ErrorCode::InvalidRequest);
    }

    #[test]
    fn part_numbers_upload_ids_and_sizes_are_validated() {
        assert_eq!([1, 10_000].map(|valid| number(valid).ok()), [Some(1), Some(10_000)]);
        for invalid in [0, -1, 10_001, i32::MAX] {
            assert_eq!(*number(invalid).expect_err("refused").code(), S3ErrorCode::InvalidArgument, "{invalid}");
        }
        assert!(name("b", "k", "00000000000000ff").is_ok());
        assert_eq!(*name("b", "k", "made-up").expect_err("refused").code(), S3ErrorCode::NoSuchUpload);
        assert!(check_length(Some(MAX_PART_SIZE)).is_ok() && check_length(Some(MAX_PART_SIZE + 1)).is_err());
    }
}
