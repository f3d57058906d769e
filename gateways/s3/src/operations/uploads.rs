//! The `ListMultipartUploads` and `ListParts` operations.

use client::objects::{ListUploads, MAX_KEYS, Upload, UploadId, UploadItem};
use s3s::S3Result;
use s3s::dto::{
    ChecksumAlgorithm, ChecksumType, CommonPrefix, ETag, Initiator, ListMultipartUploadsInput,
    ListMultipartUploadsOutput, ListPartsInput, ListPartsOutput, MultipartUpload, Part,
};

use super::list::KeyEncoding;
use super::storage_class::ClassNames;
use super::upload;
use crate::auth::access::S3Caller;
use crate::protocol::dto::{owner, timestamp};
use crate::protocol::failure::{self, invalid};
use crate::protocol::parts::{PartMetadata, UploadMetadata};
use crate::protocol::properties::set_checksum;
use crate::protocol::sse::customer_key::{self, CustomerKey, customer_key_of};
use crate::protocol::stored::StoredMetadata as _;

/// The value to which `part-number-marker` is clamped. No part has a higher number.
const MAX_PART_MARKER: u16 = u16::MAX - 1;

/// Returns the requested page size, limited to [`MAX_KEYS`]. `parameter` is its name in the error message.
fn page_size(limit: Option<i32>, parameter: &str) -> S3Result<u32> {
    let negative_error = || invalid(format!("{parameter} must not be negative"));
    limit.map_or(Ok(MAX_KEYS), |limit| {
        u32::try_from(limit).map(|limit| limit.min(MAX_KEYS)).map_err(|_| negative_error())
    })
}

fn initiator(uid: u32) -> Initiator {
    let owner = owner(uid);
    Initiator { id: owner.id, display_name: owner.display_name }
}

pub(crate) async fn parts(caller: &S3Caller, input: ListPartsInput) -> S3Result<ListPartsOutput> {
    let upload = upload::name(&input.bucket, &input.key, &input.upload_id)?;
    let max = page_size(input.max_parts, "max-parts")?;
    let marker = input.part_number_marker.unwrap_or(0);
    let after = u16::try_from(marker.min(i32::from(MAX_PART_MARKER)))
        .map_err(|_| invalid("part-number-marker must not be negative"))?;
    let page = caller.objects.parts(&upload, after, max).await.map_err(failure::to_s3)?;
    let metadata = UploadMetadata::from_bytes(&page.upload.properties)?;
    let customer_key = customer_key_of!(input)?;
    if customer_key.is_some() {
        customer_key::verify(customer_key.as_ref(), metadata.verifier.as_ref())?;
    }
    let has_more = page.more && max > 0;
    // MinIO's SDK for Java requires it on the last page too.
    let next_marker = page.parts.last().map_or(0, |last| i32::from(last.number));
    let parts: S3Result<Vec<Part>> = page.parts.into_iter().map(|part| part_dto(part, customer_key.as_ref())).collect();
    let uid = page.upload.uid;
    Ok(ListPartsOutput {
        bucket: Some(input.bucket),
        key: Some(input.key),
        upload_id: Some(input.upload_id),
        part_number_marker: Some(marker),
        next_part_number_marker: Some(next_marker),
        max_parts: i32::try_from(max).ok(),
        is_truncated: Some(has_more),
        parts: Some(parts?),
        initiator: Some(initiator(uid)),
        owner: Some(owner(uid)),
        storage_class: Some(ClassNames::load(caller).await?.or_default(metadata.storage_class)),
        checksum_algorithm: metadata.algorithm.map(|algorithm| ChecksumAlgorithm::from_static(algorithm.name())),
        checksum_type: metadata.kind.map(|kind| ChecksumType::from_static(kind.name())),
        ..Default::default()
    })
}

fn part_dto(part: client::objects::Part, customer_key: Option<&CustomerKey>) -> S3Result<Part> {
    let mut dto = Part {
        part_number: Some(i32::from(part.number)),
        e_tag: Some(ETag::Strong(part.etag)),
        last_modified: Some(timestamp(part.modified)),
        size: i64::try_from(part.length).ok(),
        ..Default::default()
    };
    if let Some(checksum) = PartMetadata::from_bytes(&part.properties)?.plaintext_checksum(customer_key) {
        set_checksum!(dto, checksum);
    }
    Ok(dto)
}

pub(crate) async fn uploads(
    caller: &S3Caller,
    input: ListMultipartUploadsInput,
) -> S3Result<ListMultipartUploadsOutput> {
    let ListMultipartUploadsInput {
        bucket,
        prefix,
        delimiter,
        key_marker,
        upload_id_marker,
        max_uploads,
        encoding_type,
        ..
    } = input;
    let encoding = KeyEncoding::parse(encoding_type.as_ref())?;
    let max = page_size(max_uploads, "max-uploads")?;
    let after = key_marker.clone().unwrap_or_default();
    // The upload id marker is ignored without a key marker.
    let marker = upload_id_marker.as_deref().filter(|marker| !marker.is_empty() && !after.is_empty());
    let after_id: Option<UploadId> =
        marker.map(|id| id.parse().map_err(|_| invalid("upload-id-marker is not a valid upload id"))).transpose()?;
    let list = ListUploads {
        prefix: prefix.clone().unwrap_or_default().into(),
        delimiter: delimiter.clone().unwrap_or_default().into(),
        after: after.into(),
        after_id,
        max,
    };
    let page = caller.objects.uploads(&bucket, list).await.map_err(failure::to_s3)?;
    let next_markers = page.items.last().filter(|_| page.more).map(|last| match last {
        UploadItem::Upload(upload) => (encoding.key(&upload.key), upload.id.to_string()),
        UploadItem::Prefix(prefix) => (encoding.key(prefix), String::new()),
    });
    let classes = ClassNames::load(caller).await?;
    let mut entries = Vec::new();
    let mut prefixes = Vec::new();
    for item in page.items {
        match item {
            UploadItem::Upload(upload) => entries.push(upload_dto(upload, encoding, &classes)?),
            UploadItem::Prefix(prefix) => prefixes.push(CommonPrefix { prefix: Some(encoding.key(&prefix)) }),
        }
    }
    let (next_key, next_id) = next_markers.unzip();
    Ok(ListMultipartUploadsOutput {
        bucket: Some(bucket),
        prefix: Some(encoding.text(prefix.as_deref()).unwrap_or_default()),
        delimiter: encoding.text(delimiter.as_deref()),
        key_marker: Some(encoding.text(key_marker.as_deref()).unwrap_or_default()),
        upload_id_marker: Some(upload_id_marker.unwrap_or_default()),
        next_key_marker: next_key,
        next_upload_id_marker: next_id,
        max_uploads: i32::try_from(max).ok(),
        is_truncated: Some(page.more),
        encoding_type,
        uploads: Some(entries),
        common_prefixes: Some(prefixes),
        ..Default::default()
    })
}

fn upload_dto(upload: Upload, encoding: KeyEncoding, classes: &ClassNames) -> S3Result<MultipartUpload> {
    let metadata = UploadMetadata::from_bytes(&upload.properties)?;
    Ok(MultipartUpload {
        key: Some(encoding.key(&upload.key)),
        upload_id: Some(upload.id.to_string()),
        initiated: Some(timestamp(upload.initiated)),
        initiator: Some(initiator(upload.uid)),
        owner: Some(owner(upload.uid)),
        storage_class: Some(classes.or_default(metadata.storage_class)),
        checksum_algorithm: metadata.algorithm.map(|algorithm| ChecksumAlgorithm::from_static(algorithm.name())),
        checksum_type: metadata.kind.map(|kind| ChecksumType::from_static(kind.name())),
    })
}
