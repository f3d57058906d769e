//! Tags of objects and of buckets: attributes that the mount shows too.

use client::objects::{Found, TAGS};
use s3s::dto::{GetObjectTaggingOutput, Tag};
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::Code;

use super::lookup::RequestedObject;
use crate::auth::access::Caller;
use crate::protocol::failure;
use crate::protocol::tagging::{self, Limits};
use crate::protocol::version;

/// The most attempts to tag an object that is replaced meanwhile.
const ATTEMPTS: usize = 8;

pub(crate) async fn of_object(caller: &Caller, name: RequestedObject<'_>) -> S3Result<GetObjectTaggingOutput> {
    let (found, version) = name.head(caller, false).await.map_err(|error| caller.absence(error))?;
    Ok(GetObjectTaggingOutput { tag_set: of(&found)?, version_id: version::header(version) })
}

/// Replaces the tags of a version, and returns its id.
pub(crate) async fn set_of_object(
    caller: &Caller,
    name: RequestedObject<'_>,
    tags: &[Tag],
) -> S3Result<Option<String>> {
    tagging::check(tags, Limits::OBJECT)?;
    let stored = Some(tagging::query(tags)).filter(|stored| !stored.is_empty());
    for _ in 0..ATTEMPTS {
        let (found, version) = name.head(caller, false).await?;
        match caller.objects.set_attribute(found.attributes.inode, TAGS, stored.as_deref()).await {
            Ok(()) => return Ok(version::header(version)),
            Err(error) if error.code() == Code::NotFound => {}
            Err(error) => return Err(failure::of(error)),
        }
    }
    Err(S3Error::with_message(S3ErrorCode::OperationAborted, "the object kept being replaced while it was tagged"))
}

/// The tags of an object that was found.
pub(crate) fn of(found: &Found) -> S3Result<Vec<Tag>> {
    tagging::parse(&String::from_utf8_lossy(&found.tags))
}

/// How many there are, if any.
pub(crate) fn count(found: &Found) -> Option<i32> {
    let tags = of(found).ok().filter(|tags| !tags.is_empty())?;
    i32::try_from(tags.len()).ok()
}

pub(crate) async fn of_bucket(caller: &Caller, bucket: &str) -> S3Result<Vec<Tag>> {
    match caller.objects.bucket_tags(bucket).await {
        Ok(tags) if !tags.is_empty() => tagging::parse(&String::from_utf8_lossy(&tags)),
        Ok(_) => Err(S3Error::new(S3ErrorCode::NoSuchTagSet)),
        Err(error) if error.code() == Code::NoAttribute => Err(S3Error::new(S3ErrorCode::NoSuchTagSet)),
        Err(error) => Err(failure::of(error)),
    }
}

pub(crate) async fn set_of_bucket(caller: &Caller, bucket: &str, tags: &[Tag]) -> S3Result<()> {
    tagging::check(tags, Limits::BUCKET)?;
    caller.objects.set_tags(bucket, None, &tagging::query(tags)).await.map_err(failure::of)
}
