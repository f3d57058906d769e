//! The tags of objects and buckets. They are stored as extended attributes, which are also visible in a mount.

use client::objects::{Found, TAGS};
use s3s::dto::{GetObjectTaggingOutput, Tag};
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::Code;

use super::lookup::RequestedObject;
use crate::auth::access::S3Caller;
use crate::protocol::failure;
use crate::protocol::tagging::{self, TagLimits};
use crate::protocol::version;

/// The maximum number of attempts to tag an object that is replaced concurrently.
const MAX_ATTEMPTS: usize = 8;

pub(crate) async fn get_for_object(caller: &S3Caller, name: RequestedObject<'_>) -> S3Result<GetObjectTaggingOutput> {
    let (object, version) = name.head(caller, false).await.map_err(|error| caller.hide_missing_key(error))?;
    Ok(GetObjectTaggingOutput { tag_set: parse_stored(&object)?, version_id: version::header(version) })
}

/// Replaces the tags of a version, and returns its id.
pub(crate) async fn set_for_object(
    caller: &S3Caller,
    name: RequestedObject<'_>,
    tags: &[Tag],
) -> S3Result<Option<String>> {
    tagging::check(tags, TagLimits::OBJECT)?;
    let xattr = Some(tagging::query(tags)).filter(|xattr| !xattr.is_empty());
    for _ in 0..MAX_ATTEMPTS {
        let (object, version) = name.head(caller, false).await?;
        match caller.objects.set_attribute(object.attributes.inode, TAGS, xattr.as_deref()).await {
            Ok(()) => return Ok(version::header(version)),
            Err(error) if error.code() == Code::NotFound => {}
            Err(error) => return Err(failure::to_s3(error)),
        }
    }
    Err(S3Error::with_message(S3ErrorCode::OperationAborted, "the object kept being replaced while it was tagged"))
}

/// Parses the stored tags of an object.
pub(crate) fn parse_stored(object: &Found) -> S3Result<Vec<Tag>> {
    tagging::parse(&String::from_utf8_lossy(&object.tags))
}

/// Returns the number of tags of an object, or `None` if it has none or they cannot be parsed.
pub(crate) fn count(object: &Found) -> Option<i32> {
    let tags = parse_stored(object).ok().filter(|tags| !tags.is_empty())?;
    i32::try_from(tags.len()).ok()
}

pub(crate) async fn get_for_bucket(caller: &S3Caller, bucket: &str) -> S3Result<Vec<Tag>> {
    match caller.objects.bucket_tags(bucket).await {
        Ok(tags) if !tags.is_empty() => tagging::parse(&String::from_utf8_lossy(&tags)),
        Ok(_) => Err(S3Error::new(S3ErrorCode::NoSuchTagSet)),
        Err(error) if error.code() == Code::NoAttribute => Err(S3Error::new(S3ErrorCode::NoSuchTagSet)),
        Err(error) => Err(failure::to_s3(error)),
    }
}

pub(crate) async fn set_for_bucket(caller: &S3Caller, bucket: &str, tags: &[Tag]) -> S3Result<()> {
    tagging::check(tags, TagLimits::BUCKET)?;
    caller.objects.set_tags(bucket, None, &tagging::query(tags)).await.map_err(failure::to_s3)
}
