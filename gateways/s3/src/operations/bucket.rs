//! Buckets.

use s3s::dto::{
    Bucket, BucketLocationConstraint, CreateBucketInput, CreateBucketOutput, DeleteBucketInput,
    GetBucketLocationOutput, HeadBucketOutput, ListBucketsInput, ListBucketsOutput, Tag,
};
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::{Code, Path};

use super::list::{from_token, to_token};
use super::unsupported::granted;
use super::{lock, ownership};
use crate::auth::access::Caller;
use crate::auth::acl::{Ownership, Readers};
use crate::protocol::dto::{owner, timestamp};
use crate::protocol::failure::{self, invalid, not_implemented};
use crate::protocol::tagging;

/// Others have no right in a bucket unless its owner gives it, by mode or by policy.
const BUCKET_MODE: u32 = 0o700;
/// Told of in one answer at most.
const MAX_BUCKETS: usize = 10_000;
/// The one region whose name S3 does not say.
const UNNAMED_REGION: &str = "us-east-1";

pub(crate) async fn create(
    caller: &Caller,
    root: &Path,
    region: &str,
    input: &CreateBucketInput,
) -> S3Result<CreateBucketOutput> {
    let (tags, ownership, readers) = check_wish(region, input)?;
    let name = types::Name::new(input.bucket.as_bytes());
    let place = name.and_then(|name| root.join(name)).map_err(|_| S3Error::new(S3ErrorCode::InvalidBucketName))?;
    let wants_lock = input.object_lock_enabled_for_bucket == Some(true);
    match caller.objects.create_bucket(&input.bucket, &place, BUCKET_MODE).await {
        Ok(directory) => {
            if wants_lock && let Err(refusal) = lock::enable(caller, &input.bucket).await {
                if let Err(error) = caller.objects.delete_bucket(&input.bucket).await {
                    tracing::warn!(%error, "cannot remove a new bucket that did not get its object lock");
                }
                return Err(refusal);
            }
            let superuser = caller.buckets().superuser().objects();
            if ownership != Ownership::default() {
                ownership.store(&superuser, directory.inode).await?;
            }
            if readers != Readers::Owner {
                readers.store(&superuser, directory.inode).await?;
            }
            if !tags.is_empty() {
                super::tags::set_of_bucket(caller, &input.bucket, tags).await?;
            }
            Ok(created(&input.bucket))
        }
        Err(error) if error.code() == Code::Exists => match caller.objects.bucket(&input.bucket).await {
            // As S3 itself: in its oldest region making one's own bucket again is no error.
            Ok(there) if there.attributes.uid == caller.user.uid && region == UNNAMED_REGION => {
                if wants_lock && !lock::is_enabled(caller, &input.bucket).await? {
                    let message =
                        "the bucket exists without object lock; enable versioning and put a lock configuration";
                    return Err(S3Error::with_message(S3ErrorCode::BucketAlreadyOwnedByYou, message));
                }
                Ok(created(&input.bucket))
            }
            Ok(there) if there.attributes.uid == caller.user.uid => {
                Err(S3Error::new(S3ErrorCode::BucketAlreadyOwnedByYou))
            }
            Ok(_) | Err(_) => Err(S3Error::new(S3ErrorCode::BucketAlreadyExists)),
        },
        Err(error) if error.code() == Code::InvalidArgument => Err(S3Error::new(S3ErrorCode::InvalidBucketName)),
        Err(error) if error.code() == Code::NotPermitted && !error.is_safe_mode() => {
            Err(S3Error::new(S3ErrorCode::BucketAlreadyExists))
        }
        Err(error) => Err(failure::of(error)),
    }
}

/// Refuses what a bucket cannot be; its tags, if it is to have some, and its access control list.
fn check_wish<'a>(region: &str, input: &'a CreateBucketInput) -> S3Result<(&'a [Tag], Ownership, Readers)> {
    if input.bucket_namespace.as_ref().is_some_and(|namespace| namespace.as_str() != "global") {
        return Err(not_implemented("a bucket namespace"));
    }
    let asked = input.object_ownership.as_ref().map(|asked| ownership::read(asked.as_str())).transpose()?;
    let ownership = asked.unwrap_or_default();
    let readers = granted!(input).check(ownership).map_err(|refused| match asked {
        Some(Ownership::Enforced) => S3Error::new(S3ErrorCode::InvalidBucketAclWithObjectOwnership),
        Some(_) | None => refused,
    })?;
    let Some(wish) = &input.create_bucket_configuration else { return Ok((&[], ownership, readers)) };
    if wish.bucket.is_some() || wish.location.is_some() {
        return Err(not_implemented("a directory bucket"));
    }
    let there = wish.location_constraint.as_ref().map(|there| there.as_str()).filter(|there| !there.is_empty());
    if there.is_some_and(|there| there != region) {
        let message = format!("The specified location-constraint is not valid; the region of this gateway is {region}");
        return Err(S3Error::with_message(S3ErrorCode::InvalidLocationConstraint, message));
    }
    let tags = wish.tags.as_deref().unwrap_or_default();
    tagging::check(tags, tagging::Limits::BUCKET)?;
    Ok((tags, ownership, readers))
}

fn created(bucket: &str) -> CreateBucketOutput {
    CreateBucketOutput { location: Some(format!("/{bucket}")), ..Default::default() }
}

pub(crate) async fn delete(caller: &Caller, input: &DeleteBucketInput) -> S3Result<()> {
    caller.objects.delete_bucket(&input.bucket).await.map_err(failure::of)
}

pub(crate) async fn head(caller: &Caller, region: &str, bucket: &str) -> S3Result<HeadBucketOutput> {
    caller.objects.bucket(bucket).await.map_err(failure::of)?;
    Ok(HeadBucketOutput { bucket_region: Some(region.to_owned()), ..Default::default() })
}

pub(crate) async fn location(caller: &Caller, region: &str, bucket: &str) -> S3Result<GetBucketLocationOutput> {
    caller.objects.bucket(bucket).await.map_err(failure::of)?;
    let named = (region != UNNAMED_REGION).then(|| BucketLocationConstraint::from(region.to_owned()));
    Ok(GetBucketLocationOutput { location_constraint: named })
}

/// The buckets of the caller; the superuser's are all.
pub(crate) async fn list(caller: &Caller, region: &str, input: ListBucketsInput) -> S3Result<ListBucketsOutput> {
    let ListBucketsInput { bucket_region, continuation_token, max_buckets, prefix } = input;
    let max = match max_buckets {
        None => MAX_BUCKETS,
        Some(max) if (1..=MAX_BUCKETS as i32).contains(&max) => max as usize,
        Some(_) => return Err(invalid(format!("max-buckets must be between 1 and {MAX_BUCKETS}"))),
    };
    let after = continuation_token.as_deref().map(from_token).transpose()?.unwrap_or_default();
    let all = caller.objects.buckets().await.map_err(failure::of)?;
    let is_here = bucket_region.is_none_or(|asked| asked == region);
    let mut wanted = all.into_iter().filter(|bucket| {
        let is_own = caller.user.uid == 0 || bucket.attributes.uid == caller.user.uid;
        let is_asked = is_here && prefix.as_ref().is_none_or(|prefix| bucket.name.starts_with(prefix));
        is_own && is_asked && bucket.name.as_bytes() > after.as_slice()
    });
    let page: Vec<_> = wanted.by_ref().take(max).collect();
    let next = page.last().filter(|_| wanted.next().is_some()).map(|last| to_token(last.name.as_bytes()));
    let buckets = page.into_iter().map(|bucket| Bucket {
        name: Some(bucket.name),
        creation_date: Some(timestamp(bucket.created)),
        ..Default::default()
    });
    Ok(ListBucketsOutput {
        buckets: Some(buckets.collect()),
        continuation_token: next,
        owner: Some(owner(caller.user.uid)),
        prefix,
    })
}
