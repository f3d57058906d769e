//! The `CopyObject` and `UploadPartCopy` operations.
//!
//! A copy shares the blocks of its source. If source and destination are authorized as different users, the data is
//! streamed through the gateway instead.

use client::objects::{Found, ObjectLock, ObjectReader, ObjectVersion, PutOptions, Source, Stored, TAGS};
use md5::{Digest as _, Md5};
use s3s::dto::{
    CopyObjectInput, CopyObjectOutput, CopyObjectResult, CopyPartResult, CopySource, ETag, MetadataDirective,
    StorageClass, TaggingDirective, UploadPartCopyInput, UploadPartCopyOutput,
};
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::{Code, VersionId};

use super::complete::checksum_type;
use super::lookup::RequestedObject;
use super::unsupported::{acl_of, properties_of, unsupported};
use super::upload;
use super::{lifecycle, lock, put, storage_class};
use crate::auth::access::{S3Caller, SourceReader};
use crate::protocol::condition::{self, PreconditionResult, ReadPreconditions};
use crate::protocol::digest::{self, BodyDigests, Digester};
use crate::protocol::dto::timestamp;
use crate::protocol::failure::{self, invalid, not_implemented};
use crate::protocol::lock::lock_of;
use crate::protocol::parts::{PartMetadata, StoredMetadata as _, UploadMetadata};
use crate::protocol::properties::{Algorithm, Checksum, Properties, set_checksum};
use crate::protocol::{key, version};

/// The maximum number of attempts to copy a source that changes concurrently.
const MAX_ATTEMPTS: usize = 8;
/// The length of an MD5 in hexadecimal digits.
const MD5_DIGITS: usize = 32;

/// The object that was chosen as the source of a copy.
struct ResolvedSource {
    object: Source,
    /// The version that the request names.
    requested_version: Option<VersionId>,
    /// The value of `x-amz-copy-source-version-id`.
    version_id: Option<String>,
}

fn parse_source(source: &CopySource) -> S3Result<RequestedObject<'_>> {
    let CopySource::Bucket { bucket, key, version_id } = source else {
        return Err(not_implemented("a copy from an access point"));
    };
    RequestedObject::new(bucket, key, version_id.as_deref())
}

/// Looks up the source, and checks the `x-amz-copy-source-if-*` preconditions against it.
async fn find_source(
    reader: &S3Caller,
    source_name: RequestedObject<'_>,
    preconditions: &ReadPreconditions<'_>,
) -> S3Result<(Found, ResolvedSource)> {
    let (source_info, version) = source_name.head(reader, false).await.map_err(|error| match error.code() {
        S3ErrorCode::MethodNotAllowed => {
            S3Error::with_message(S3ErrorCode::InvalidRequest, "the source of a copy cannot be a delete marker")
        }
        _ => reader.hide_missing_key(error),
    })?;
    let mtime_secs = i64::try_from(source_info.attributes.mtime.nanos() / 1_000_000_000).unwrap_or(i64::MAX);
    match preconditions.evaluate(&source_info.etag, mtime_secs) {
        PreconditionResult::Passed => {}
        PreconditionResult::Failed | PreconditionResult::NotModified => {
            return Err(S3Error::new(S3ErrorCode::PreconditionFailed));
        }
    }
    let bucket = source_name.bucket.to_owned();
    let key = source_name.key.as_bytes().to_vec();
    let object = Source { bucket, key, inode: source_info.attributes.inode, etag: source_info.etag.clone() };
    Ok((
        source_info,
        ResolvedSource { object, requested_version: source_name.version, version_id: version::header(version) },
    ))
}

/// Returns the stored checksum of an object, unless its content has changed since the upload.
fn stored_checksum(source_info: &Found) -> Option<Checksum> {
    Properties::decode(&source_info.properties).checksum.filter(|_| source_info.as_given)
}

/// Returns the principal that was authorized to read the source.
pub(crate) fn reader(extensions: &http::Extensions) -> S3Result<&S3Caller> {
    let source_reader = extensions.get().map(|SourceReader(reader)| reader);
    source_reader.ok_or_else(|| S3Error::new(S3ErrorCode::InternalError))
}

pub(crate) async fn object(caller: &S3Caller, reader: &S3Caller, input: CopyObjectInput) -> S3Result<CopyObjectOutput> {
    key::check(&input.key)?;
    unsupported!(input).refuse()?;
    let caller = &storage_class::with_class(caller, input.storage_class.as_ref().map(StorageClass::as_str)).await?;
    let lock = lock_of!(input)?;
    lock::check_new(caller, &input.bucket, &input.key, lock).await?;
    let canned_acl = caller.check_acl(&input.bucket, acl_of!(input)).await?;
    if input.copy_source_sse_customer_algorithm.is_some() || input.copy_source_sse_customer_key.is_some() {
        return Err(not_implemented("server-side encryption"));
    }
    let source_name = parse_source(&input.copy_source)?;
    let is_replace = replaces_metadata(input.metadata_directive.as_ref())?;
    let is_self_copy =
        source_name.bucket == input.bucket && source_name.key == input.key && source_name.version.is_none();
    if is_self_copy && !is_replace && input.storage_class.is_none() {
        let message = "This copy request is illegal because it is trying to copy an object to itself without changing the \
                       object's metadata, storage class, website redirect location or encryption attributes.";
        return Err(S3Error::with_message(S3ErrorCode::InvalidRequest, message));
    }
    let condition = condition::for_write(input.if_match.as_ref(), input.if_none_match.as_ref())?;
    let preconditions = ReadPreconditions {
        if_match: input.copy_source_if_match.as_ref(),
        if_none_match: input.copy_source_if_none_match.as_ref(),
        if_modified_since: input.copy_source_if_modified_since.as_ref(),
        if_unmodified_since: input.copy_source_if_unmodified_since.as_ref(),
    };
    let requested_algorithm =
        input.checksum_algorithm.as_ref().map(|name| upload::algorithm(name.as_str())).transpose()?;
    for _ in 0..MAX_ATTEMPTS {
        let (source_info, source) = find_source(reader, source_name, &preconditions).await?;
        let mut properties =
            if is_replace { properties_of!(input) } else { Properties::decode(&source_info.properties) };
        put::check_metadata(&properties)?;
        properties.checksum = stored_checksum(&source_info);
        let mut etag = source_info.as_given.then(|| source_info.etag.clone());
        if let Some(algorithm) = requested_algorithm.filter(|requested_algorithm| {
            properties.checksum.as_ref().is_none_or(|checksum| checksum.algorithm != *requested_algorithm)
        }) {
            let Some(digests) = digest_source(reader, &source, None, algorithm).await? else { continue };
            etag = etag.or_else(|| Some(digests.md5_hex()));
            properties.checksum = Some(digests.checksum);
        }
        let checksum = properties.checksum.clone();
        let attributes = tags(&input, &source_info)?;
        let tags = put::stored_tags(&attributes);
        let options = PutOptions { etag, properties: properties.encode(), attributes, condition: condition.clone() };
        let result = if input.key.ends_with('/') || source_name.key.ends_with('/') {
            if source_info.attributes.length.get() > 0 {
                return Err(invalid("a key that ends with a slash is a directory and cannot have content"));
            }
            store_empty((caller, &input.bucket, &input.key), options, lock).await.map(Some)
        } else if caller.user.uid == reader.user.uid {
            let copy =
                caller.objects.copy_version(&source.object, (&input.bucket, input.key.as_bytes()), options, lock);
            copy.await.map(|copy| Some((copy.value, copy.version)))
        } else {
            stream_object((reader, &source), (caller, &input.bucket, &input.key), options, lock).await
        };
        match result {
            Ok(Some((new_object, version))) => {
                caller.set_new_acl(canned_acl, new_object.attributes.inode).await?;
                return Ok(CopyObjectOutput {
                    expiration: lifecycle::expiration(
                        caller,
                        (&input.bucket, &input.key),
                        &new_object.attributes,
                        &tags,
                    )
                    .await,
                    copy_object_result: Some(copy_result(new_object, checksum)),
                    copy_source_version_id: source.version_id,
                    version_id: version::header(version),
                    ..Default::default()
                });
            }
            Ok(None) => {}
            Err(error) if error.code() == Code::SourceChanged => {}
            Err(error) => return Err(failure::to_s3(error)),
        }
    }
    Err(S3Error::with_message(S3ErrorCode::OperationAborted, "the source kept changing during the copy"))
}

fn copy_result(new_object: Stored, checksum: Option<Checksum>) -> CopyObjectResult {
    let mut result = CopyObjectResult {
        e_tag: Some(ETag::Strong(new_object.etag)),
        last_modified: Some(timestamp(new_object.attributes.mtime)),
        ..Default::default()
    };
    if let Some(checksum) = checksum {
        result.checksum_type = Some(checksum_type(&checksum));
        set_checksum!(result, checksum);
    }
    result
}

/// Stores a copy from or to the key of a directory. Such a key has no versions.
async fn store_empty(
    (caller, bucket, key): (&S3Caller, &str, &str),
    options: PutOptions,
    lock: ObjectLock,
) -> Result<(Stored, Option<ObjectVersion>), client::Error> {
    if key.ends_with('/') {
        return Ok((caller.objects.put(bucket, key.as_bytes(), bytes::Bytes::new(), options).await?, None));
    }
    let new_object =
        caller.objects.writer(bucket, key.as_bytes(), Some(0)).await?.finish_version(options, lock).await?;
    Ok((new_object.value, new_object.version))
}

/// Streams the source into a new object. Returns `None` if the source has changed.
async fn stream_object(
    (reader, source): (&S3Caller, &ResolvedSource),
    (caller, bucket, key): (&S3Caller, &str, &str),
    options: PutOptions,
    lock: ObjectLock,
) -> Result<Option<(Stored, Option<ObjectVersion>)>, client::Error> {
    let Some(mut object) = open_source(reader, source).await? else { return Ok(None) };
    let length = object.found().attributes.length.get();
    let mut writer = caller.objects.writer(bucket, key.as_bytes(), Some(length)).await?;
    while let Some(chunk) = object.next_chunk().await? {
        writer.write(chunk).await?;
    }
    writer.finish_version(options, lock).await.map(|new_object| Some((new_object.value, new_object.version)))
}

/// Opens the source. Returns `None` if it has changed since the lookup.
async fn open_source(reader: &S3Caller, source: &ResolvedSource) -> Result<Option<ObjectReader>, client::Error> {
    let ResolvedSource { object: source, requested_version, .. } = source;
    let lookup = reader.objects.open_version(&source.bucket, &source.key, *requested_version, false).await?;
    let Some(object) = lookup.value else { return Ok(None) };
    let source_info = object.found();
    let is_same = source_info.attributes.inode == source.inode && source_info.etag == source.etag;
    Ok(is_same.then_some(object))
}

fn replaces_metadata(directive: Option<&MetadataDirective>) -> S3Result<bool> {
    match directive.map(MetadataDirective::as_str) {
        None | Some(MetadataDirective::COPY) => Ok(false),
        Some(MetadataDirective::REPLACE) => Ok(true),
        Some(_) => Err(invalid("Unknown metadata directive.")),
    }
}

/// Returns the tags of the copy: the source's tags, or the request's tags if the directive is `REPLACE`.
fn tags(input: &CopyObjectInput, source_info: &Found) -> S3Result<Vec<(Vec<u8>, Vec<u8>)>> {
    match input.tagging_directive.as_ref().map(TaggingDirective::as_str) {
        None | Some(TaggingDirective::COPY) if source_info.tags.is_empty() => Ok(Vec::new()),
        None | Some(TaggingDirective::COPY) => Ok(vec![(TAGS.to_vec(), source_info.tags.clone())]),
        Some(TaggingDirective::REPLACE) => put::tags(input.tagging.as_deref()),
        Some(_) => Err(invalid("Unknown tagging directive.")),
    }
}

/// Computes the digests of the source or of a range of it. Returns `None` if the source has changed.
async fn digest_source(
    reader: &S3Caller,
    source: &ResolvedSource,
    range: Option<(u64, u64)>,
    algorithm: Algorithm,
) -> S3Result<Option<BodyDigests>> {
    let Some(mut object) = open_source(reader, source).await.map_err(failure::to_s3)? else { return Ok(None) };
    if let Some((start, end)) = range {
        object.seek(start, end);
    }
    let mut digester = Digester::new(digest::DigestSelection { algorithm, md5: true });
    loop {
        match object.next_chunk().await {
            Ok(Some(chunk)) => digester.update(chunk).await.map_err(S3Error::internal_error)?,
            Ok(None) => break,
            Err(error) if error.code() == Code::SourceChanged => return Ok(None),
            Err(error) => return Err(failure::to_s3(error)),
        }
    }
    digester.finish().await.map(Some).map_err(S3Error::internal_error)
}

pub(crate) async fn part(
    caller: &S3Caller,
    reader: &S3Caller,
    input: UploadPartCopyInput,
) -> S3Result<UploadPartCopyOutput> {
    if input.sse_customer_algorithm.is_some() || input.copy_source_sse_customer_algorithm.is_some() {
        return Err(not_implemented("server-side encryption"));
    }
    let name = upload::name(&input.bucket, &input.key, &input.upload_id)?;
    let number = upload::number(input.part_number)?;
    let source_name = parse_source(&input.copy_source)?;
    let range = input.copy_source_range.as_deref().map(parse_range).transpose()?;
    let metadata = upload::load_metadata(caller, &name).await?;
    let caller = &storage_class::with_class(caller, metadata.storage_class.as_deref()).await?;
    let preconditions = ReadPreconditions {
        if_match: input.copy_source_if_match.as_ref(),
        if_none_match: input.copy_source_if_none_match.as_ref(),
        if_modified_since: input.copy_source_if_modified_since.as_ref(),
        if_unmodified_since: input.copy_source_if_unmodified_since.as_ref(),
    };
    for _ in 0..MAX_ATTEMPTS {
        let (source_info, source) = find_source(reader, source_name, &preconditions).await?;
        let length = source_info.attributes.length.get();
        let (start, end) = match range {
            None => (0, length),
            Some((first, last)) if last < length => (first, last + 1),
            Some(_) => {
                let message = format!("Range specified is not valid for source object of size: {length}");
                return Err(S3Error::with_message(S3ErrorCode::InvalidRange, message));
            }
        };
        let copied_part = if source_info.is_inline || caller.user.uid != reader.user.uid {
            stream_part(caller, (&name, number), (reader, &source), (start, end), metadata.algorithm).await?
        } else {
            share_part(caller, (&name, number), &metadata, &source_info, &source, (start, end)).await?
        };
        if let Some((etag, checksum, mtime)) = copied_part {
            let last_modified = Some(timestamp(mtime));
            let mut result = CopyPartResult { e_tag: Some(ETag::Strong(etag)), last_modified, ..Default::default() };
            if let Some(checksum) = checksum {
                set_checksum!(result, checksum);
            }
            return Ok(UploadPartCopyOutput {
                copy_part_result: Some(result),
                copy_source_version_id: source.version_id,
                ..Default::default()
            });
        }
    }
    Err(S3Error::with_message(S3ErrorCode::OperationAborted, "the source kept changing during the copy"))
}

/// The etag, checksum and modification time of a copied part, or `None` if the source has changed.
type CopiedPart = Option<(String, Option<Checksum>, types::Timestamp)>;

/// Creates a part that shares the blocks of the source. Reads the data only if the upload requires a checksum that is
/// not stored.
async fn share_part(
    caller: &S3Caller,
    (upload, number): (&client::objects::UploadName, u16),
    metadata: &UploadMetadata,
    source_info: &Found,
    source: &ResolvedSource,
    (start, end): (u64, u64),
) -> S3Result<CopiedPart> {
    let is_whole = start == 0 && end == source_info.attributes.length.get();
    let source_checksum = stored_checksum(source_info).filter(|checksum| is_whole && !checksum.is_composite());
    let mut checksum = match metadata.algorithm {
        None => source_checksum,
        Some(algorithm) => source_checksum.filter(|checksum| checksum.algorithm == algorithm),
    };
    let mut etag = if is_whole && source_info.as_given && is_md5(&source_info.etag) {
        source_info.etag.clone()
    } else {
        // The real MD5 would require reading the data. This etag has the same length and also identifies the content.
        hex::encode(Md5::digest(format!("{} {} {start}-{end}", source.object.inode, source_info.etag)))
    };
    if let (Some(algorithm), None) = (metadata.algorithm, &checksum) {
        let Some(digests) = digest_source(caller, source, Some((start, end)), algorithm).await? else {
            return Ok(None);
        };
        etag = digests.md5_hex();
        checksum = Some(digests.checksum);
    }
    let part_metadata = PartMetadata { checksum: checksum.clone() }.to_bytes();
    let result = caller
        .objects
        .share_part(upload, number, &source.object, (start, end - start), etag.clone(), part_metadata)
        .await;
    match result {
        Ok(new_part) => Ok(Some((etag, checksum, new_part.modified))),
        Err(error) if matches!(error.code(), Code::SourceChanged | Code::StoredOtherwise) => Ok(None),
        Err(error) => Err(failure::to_s3(error)),
    }
}

/// Creates a part by streaming the data, for a source that is inline or is read as another user.
async fn stream_part(
    caller: &S3Caller,
    (upload, number): (&client::objects::UploadName, u16),
    (reader, source): (&S3Caller, &ResolvedSource),
    (start, end): (u64, u64),
    algorithm: Option<Algorithm>,
) -> S3Result<CopiedPart> {
    let Some(mut object) = open_source(reader, source).await.map_err(failure::to_s3)? else { return Ok(None) };
    let mut digester =
        Digester::new(digest::DigestSelection { algorithm: algorithm.unwrap_or(Algorithm::Crc64Nvme), md5: true });
    let mut writer = caller.objects.part_writer(upload, number).await.map_err(failure::to_s3)?;
    if start < end {
        object.seek(start, end);
        loop {
            let chunk = match object.next_chunk().await {
                Ok(Some(chunk)) => chunk,
                Ok(None) => break,
                Err(error) if error.code() == Code::SourceChanged => return Ok(None),
                Err(error) => return Err(failure::to_s3(error)),
            };
            digester.update(chunk.clone()).await.map_err(S3Error::internal_error)?;
            writer.write(chunk).await.map_err(failure::to_s3)?;
        }
    }
    let digests = digester.finish().await.map_err(S3Error::internal_error)?;
    let etag = digests.md5_hex();
    let checksum = Some(digests.checksum);
    let part_metadata = PartMetadata { checksum: checksum.clone() }.to_bytes();
    let new_part = writer.finish(etag.clone(), part_metadata).await.map_err(failure::to_s3)?;
    Ok(Some((etag, checksum, new_part.modified)))
}

fn is_md5(etag: &str) -> bool {
    etag.len() == MD5_DIGITS && etag.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Parses `x-amz-copy-source-range` into the offsets of the first and the last byte. Both are required.
fn parse_range(text: &str) -> S3Result<(u64, u64)> {
    let malformed = || {
        invalid(
            "The x-amz-copy-source-range value must be of the form bytes=first-last where first and last are the \
             zero-based offsets of the first and last bytes to copy",
        )
    };
    let (first, last) = text.strip_prefix("bytes=").and_then(|range| range.split_once('-')).ok_or_else(malformed)?;
    let parse_offset = |digits: &str| {
        let is_valid = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
        digits.parse::<u64>().ok().filter(|_| is_valid)
    };
    match (parse_offset(first), parse_offset(last)) {
        (Some(first), Some(last)) if first <= last => Ok((first, last)),
        (Some(_) | None, _) => Err(malformed()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_range_requires_both_offsets() {
        assert_eq!(parse_range("bytes=0-0").expect("valid"), (0, 0));
        assert_eq!(parse_range("bytes=5-10").expect("valid"), (5, 10));
        for text in
            ["", "0-1", "bytes=-5", "bytes=5-", "bytes=5", "bytes=6-5", "bytes=0-1,3-4", "bytes=+1-2", "bytes=a-b"]
        {
            assert_eq!(*parse_range(text).expect_err("refused").code(), S3ErrorCode::InvalidArgument, "{text}");
        }
    }

    #[test]
    fn unknown_directives_are_rejected() {
        let directive = |name: &'static str| replaces_metadata(Some(&MetadataDirective::from_static(name)));
        assert!(!replaces_metadata(None).expect("valid") && !directive("COPY").expect("valid"));
        assert!(directive("REPLACE").expect("valid") && directive("copy").is_err());
        assert!(is_md5("0cc175b9c0f1b6a831c399e269772661") && !is_md5("0cc175b9c0f1b6a831c399e269772661-2"));
    }
}
