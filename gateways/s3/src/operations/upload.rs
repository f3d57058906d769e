//! Creating and aborting multipart uploads, and uploading their parts.

use bytes::Bytes;
use client::objects::{ObjectLock, UploadName};
use http::HeaderMap;
use s3s::dto::{
    AbortMultipartUploadInput, AbortMultipartUploadOutput, ChecksumAlgorithm, ChecksumType, CreateMultipartUploadInput,
    CreateMultipartUploadOutput, ETag, StreamingBlob, UploadPartInput, UploadPartOutput,
};
use s3s::{S3Error, S3ErrorCode, S3Request, S3Result};

use super::unsupported::{acl_of, properties_of, unsupported};
use super::{lock, put, storage_class};
use crate::auth::access::S3Caller;
use crate::auth::acl::CannedAcl;
use crate::protocol::expected::ExpectedDigests;
use crate::protocol::failure::{self, invalid, not_implemented};
use crate::protocol::key;
use crate::protocol::lock::lock_of;
use crate::protocol::parts::{ChecksumKind, PartMetadata, StoredMetadata as _, UploadMetadata};
use crate::protocol::properties::{Algorithm, declared_checksums, set_checksum};

/// The maximum number of parts of an upload, as in S3.
const MAX_PARTS: i32 = 10_000;
/// The maximum size of a part in bytes, as in S3.
const MAX_PART_SIZE: u64 = 5 << 30;

pub(crate) async fn create(
    caller: &S3Caller,
    input: &CreateMultipartUploadInput,
) -> S3Result<CreateMultipartUploadOutput> {
    key::check(&input.key)?;
    unsupported!(input).refuse()?;
    let storage_class = input.storage_class.as_ref().map(|class| class.as_str().to_ascii_uppercase());
    let caller = &storage_class::with_class(caller, storage_class.as_deref()).await?;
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
    let metadata = UploadMetadata { properties, tags, algorithm, kind, acl, lock, storage_class };
    let upload = caller.objects.create_upload(&input.bucket, input.key.as_bytes(), metadata.to_bytes()).await;
    let upload = upload.map_err(failure::to_s3)?;
    Ok(CreateMultipartUploadOutput {
        bucket: Some(input.bucket.clone()),
        key: Some(input.key.clone()),
        upload_id: Some(upload.id.to_string()),
        checksum_algorithm: algorithm.map(|algorithm| ChecksumAlgorithm::from_static(algorithm.name())),
        checksum_type: kind.map(|kind| ChecksumType::from_static(kind.name())),
        ..Default::default()
    })
}

/// Parses the name of a checksum algorithm.
pub(super) fn algorithm(name: &str) -> S3Result<Algorithm> {
    Algorithm::of_name(name).ok_or_else(|| match name {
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

/// Loads the metadata that was stored when the upload was created.
pub(super) async fn load_metadata(caller: &S3Caller, upload: &UploadName) -> S3Result<UploadMetadata> {
    let page = caller.objects.parts(upload, 0, 0).await.map_err(failure::to_s3)?;
    UploadMetadata::from_bytes(&page.upload.properties)
}

pub(crate) async fn part(caller: &S3Caller, request: S3Request<UploadPartInput>) -> S3Result<UploadPartOutput> {
    let S3Request { mut input, headers, trailing_headers, .. } = request;
    let body = input.body.take().unwrap_or_else(|| StreamingBlob::from_bytes(Bytes::new()));
    let length = put::declared_length(input.content_length, &headers)?;
    check_length(length)?;
    let (upload, number, expected, class) = prepare_part(caller, &input, &headers).await?;
    let caller = storage_class::with_class(caller, class.as_deref()).await?;
    let writer = caller.objects.part_writer(&upload, number).await.map_err(failure::to_s3)?;
    let (writer, digests) = put::receive(writer, body, length, expected.selection(true)).await?;
    check_length(Some(writer.position()))?;
    expected.check(&digests, trailing_headers.as_ref())?;
    let etag = digests.md5_hex();
    let part_metadata = PartMetadata { checksum: Some(digests.checksum.clone()) };
    writer.finish(etag.clone(), part_metadata.to_bytes()).await.map_err(failure::to_s3)?;
    let mut output = UploadPartOutput { e_tag: Some(ETag::Strong(etag)), ..Default::default() };
    set_checksum!(output, digests.checksum);
    Ok(output)
}

/// Returns the upload, the part number, the expected digests and the storage class of a part.
async fn prepare_part(
    caller: &S3Caller,
    input: &UploadPartInput,
    headers: &HeaderMap,
) -> S3Result<(UploadName, u16, ExpectedDigests, Option<String>)> {
    if input.sse_customer_algorithm.is_some() || input.sse_customer_key.is_some() {
        return Err(not_implemented("server-side encryption"));
    }
    let upload = name(&input.bucket, &input.key, &input.upload_id)?;
    let number = number(input.part_number)?;
    let metadata = load_metadata(caller, &upload).await?;
    let mut expected = ExpectedDigests::parse(input.content_md5.as_deref(), declared_checksums!(input), headers)?;
    match metadata.algorithm {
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
    Ok((upload, number, expected, metadata.storage_class))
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
