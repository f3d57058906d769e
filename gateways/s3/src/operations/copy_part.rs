//! The `UploadPartCopy` operation. Like `CopyObject`, it shares the blocks of its source if it can.

use md5::{Digest as _, Md5};
use s3s::dto::{CopyPartResult, ETag, UploadPartCopyInput, UploadPartCopyOutput};
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::Code;

use super::content_writer::UploadedPart;
use super::copy_source::{MAX_ATTEMPTS, ResolvedSource, changed_too_often, requested_source};
use super::upload::{self, PartDestination};
use crate::auth::access::S3Caller;
use crate::protocol::digest::DigestSelection;
use crate::protocol::dto::timestamp;
use crate::protocol::failure::{self, invalid};
use crate::protocol::parts::PartMetadata;
use crate::protocol::properties::{Algorithm, set_checksum};
use crate::protocol::sse::customer_key::customer_key_of;
use crate::protocol::sse::object::set_encryption;
use crate::protocol::stored::StoredMetadata as _;
use crate::protocol::{etag, version};

/// The length of an MD5 in hexadecimal digits.
const MD5_DIGITS: usize = 32;

pub(crate) async fn copy(
    caller: &S3Caller,
    reader: &S3Caller,
    input: UploadPartCopyInput,
) -> S3Result<UploadPartCopyOutput> {
    let name = upload::name(&input.bucket, &input.key, &input.upload_id)?;
    let requested_source = requested_source!(input);
    let range = input.copy_source_range.as_deref().map(parse_range).transpose()?;
    let part = PartDestination::load(caller, name, input.part_number, customer_key_of!(input)?).await?;
    for _ in 0..MAX_ATTEMPTS {
        let source = requested_source.find(reader).await?;
        let length = source.length();
        let range = match range {
            None => (0, length),
            Some((first, last)) if last < length => (first, last + 1),
            Some(_) => {
                let message = format!("Range specified is not valid for source object of size: {length}");
                return Err(S3Error::with_message(S3ErrorCode::InvalidRange, message));
            }
        };
        let can_share = !source.object.found.is_inline
            && caller.user.uid == reader.user.uid
            && part.encryption.is_compatible_with(&source.object.encryption);
        let copied =
            if can_share { share(&part, &source, range).await? } else { stream(&part, &source, range).await? };
        let Some(UploadedPart { etag, checksum, modified }) = copied else { continue };
        let last_modified = Some(timestamp(modified));
        let mut result = CopyPartResult { e_tag: Some(ETag::Strong(etag)), last_modified, ..Default::default() };
        if let Some(checksum) = checksum {
            set_checksum!(result, checksum);
        }
        let mut output = UploadPartCopyOutput {
            copy_part_result: Some(result),
            copy_source_version_id: version::header(source.object.version),
            ..Default::default()
        };
        set_encryption!(output, part.encryption);
        return Ok(output);
    }
    Err(changed_too_often())
}

/// Creates a part that shares the blocks of the source, or returns `None` if the source has changed. Reads the data
/// only if the upload requires a checksum that is not stored.
async fn share(
    part: &PartDestination,
    source: &ResolvedSource<'_>,
    (start, end): (u64, u64),
) -> S3Result<Option<UploadedPart>> {
    let found = &source.object.found;
    let is_whole = start == 0 && end == source.length();
    let mut checksum = source.checksum().filter(|checksum| {
        is_whole && !checksum.is_composite() && part.algorithm.is_none_or(|algorithm| checksum.algorithm == algorithm)
    });
    let mut etag = if is_whole && found.as_given && is_md5(&found.etag) {
        found.etag.clone()
    } else {
        // The real MD5 would require reading the data. This etag has the same length and also identifies the content.
        hex::encode(Md5::digest(format!("{} {} {start}-{end}", found.attributes.inode, found.etag)))
    };
    if let (Some(algorithm), None) = (part.algorithm, &checksum) {
        let Some(digests) = source.digest((start, end), algorithm).await? else { return Ok(None) };
        etag = digests.md5_hex();
        checksum = Some(digests.checksum);
    }
    if part.encryption.hides_md5() {
        etag = etag::of_part(None)?;
    }
    let metadata = PartMetadata { checksum: checksum.clone(), segment: None }.to_bytes();
    let objects = &part.caller.objects;
    let range = (start, end - start);
    match objects.share_part(&part.upload, part.number, &source.reference(), range, etag.clone(), metadata).await {
        Ok(stored) => Ok(Some(UploadedPart { etag, checksum, modified: stored.modified })),
        Err(error) if matches!(error.code(), Code::SourceChanged | Code::StoredOtherwise) => Ok(None),
        Err(error) => Err(failure::to_s3(error)),
    }
}

/// Creates a part by streaming the data, or returns `None` if the source has changed.
async fn stream(
    part: &PartDestination,
    source: &ResolvedSource<'_>,
    range: (u64, u64),
) -> S3Result<Option<UploadedPart>> {
    let algorithm = part.algorithm.unwrap_or(Algorithm::Crc64Nvme);
    let writer = part.writer(DigestSelection { algorithm, md5: !part.encryption.hides_md5() }).await?;
    let Some(content) = source.stream(range, writer).await? else { return Ok(None) };
    content.store().await.map(Some)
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
    fn multipart_etag_is_not_an_md5() {
        assert!(is_md5("0cc175b9c0f1b6a831c399e269772661") && !is_md5("0cc175b9c0f1b6a831c399e269772661-2"));
    }
}
