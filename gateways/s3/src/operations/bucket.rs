//! Creating, deleting, inspecting and listing buckets.

use s3s::dto::{
    Bucket, BucketLocationConstraint, CreateBucketInput, CreateBucketOutput, DeleteBucketInput,
    GetBucketLocationOutput, HeadBucketOutput, ListBucketsInput, ListBucketsOutput, Tag,
};
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::{Code, Path};

use super::list::{from_token, to_token};
use super::unsupported::acl_headers;
use super::{lock, ownership};
use crate::auth::access::S3Caller;
use crate::auth::acl::{CannedAcl, OwnershipMode};
use crate::protocol::compatibility::Compatibility;
use crate::protocol::dto::{owner, timestamp};
use crate::protocol::failure::{self, invalid, not_implemented};
use crate::protocol::tagging;

/// The mode of a new bucket, which is private until its owner changes the mode or sets a policy.
pub(crate) const BUCKET_MODE: u32 = 0o700;
/// The maximum number of buckets in one response.
const MAX_BUCKETS: usize = 10_000;
/// The region that S3 reports as an empty location constraint.
const DEFAULT_REGION: &str = "us-east-1";

pub(crate) async fn create(
    caller: &S3Caller,
    root: &Path,
    region: &str,
    input: &CreateBucketInput,
) -> S3Result<CreateBucketOutput> {
    let (tags, ownership, canned_acl) = validate_create(region, caller.buckets().compatibility(), input)?;
    let name = types::Name::new(input.bucket.as_bytes());
    let path = name.and_then(|name| root.join(name)).map_err(|_| S3Error::new(S3ErrorCode::InvalidBucketName))?;
    let lock_requested = input.object_lock_enabled_for_bucket == Some(true);
    match caller.objects.create_bucket(&input.bucket, &path, BUCKET_MODE).await {
        Ok(directory) => {
            if lock_requested && let Err(lock_error) = lock::enable(caller, &input.bucket).await {
                if let Err(error) = caller.objects.delete_bucket(&input.bucket).await {
                    tracing::warn!(%error, "cannot remove a new bucket that did not get its object lock");
                }
                return Err(lock_error);
            }
            let superuser = caller.buckets().superuser().objects();
            if ownership != OwnershipMode::default() {
                ownership.store(&superuser, directory.inode).await?;
            }
            if canned_acl != CannedAcl::Owner {
                canned_acl.store(&superuser, directory.inode).await?;
            }
            if !tags.is_empty() {
                super::tags::set_for_bucket(caller, &input.bucket, tags).await?;
            }
            Ok(create_output(&input.bucket))
        }
        Err(error) if error.code() == Code::Exists => match caller.objects.bucket(&input.bucket).await {
            // As in S3, recreating one's own bucket succeeds in us-east-1.
            Ok(bucket) if bucket.attributes.uid == caller.user.uid && region == DEFAULT_REGION => {
                if lock_requested && !lock::is_enabled(caller, &input.bucket).await? {
                    let message =
                        "the bucket exists without object lock; enable versioning and put a lock configuration";
                    return Err(S3Error::with_message(S3ErrorCode::BucketAlreadyOwnedByYou, message));
                }
                Ok(create_output(&input.bucket))
            }
            Ok(bucket) if bucket.attributes.uid == caller.user.uid => {
                Err(S3Error::new(S3ErrorCode::BucketAlreadyOwnedByYou))
            }
            // Programs that create their bucket at each start ignore only this error.
            _ if caller.is_granted_bucket(&input.bucket) => Err(S3Error::new(S3ErrorCode::BucketAlreadyOwnedByYou)),
            Ok(_) | Err(_) => Err(S3Error::new(S3ErrorCode::BucketAlreadyExists)),
        },
        Err(error) if error.code() == Code::InvalidArgument => Err(S3Error::new(S3ErrorCode::InvalidBucketName)),
        Err(error) if error.code() == Code::NotPermitted && !error.is_safe_mode() => {
            Err(S3Error::new(S3ErrorCode::BucketAlreadyExists))
        }
        Err(error) => Err(failure::to_s3(error)),
    }
}

/// Validates a `CreateBucket` request, and returns the tags, ownership setting and ACL of the new bucket.
fn validate_create<'a>(
    region: &str,
    compatibility: Compatibility,
    input: &'a CreateBucketInput,
) -> S3Result<(&'a [Tag], OwnershipMode, CannedAcl)> {
    if input.bucket_namespace.as_ref().is_some_and(|namespace| namespace.as_str() != "global") {
        return Err(not_implemented("a bucket namespace"));
    }
    let requested_ownership = input
        .object_ownership
        .as_ref()
        .map(|requested_ownership| ownership::parse(requested_ownership.as_str()))
        .transpose()?;
    let ownership = requested_ownership.unwrap_or_default();
    let canned_acl =
        acl_headers!(input).under(compatibility, ownership).check(ownership).map_err(
            |error| match requested_ownership {
                Some(OwnershipMode::Enforced) => S3Error::new(S3ErrorCode::InvalidBucketAclWithObjectOwnership),
                Some(_) | None => error,
            },
        )?;
    let Some(configuration) = &input.create_bucket_configuration else { return Ok((&[], ownership, canned_acl)) };
    if configuration.bucket.is_some() || configuration.location.is_some() {
        return Err(not_implemented("a directory bucket"));
    }
    let constraint = configuration
        .location_constraint
        .as_ref()
        .map(|constraint| constraint.as_str())
        .filter(|constraint| !constraint.is_empty());
    if constraint.is_some_and(|constraint| constraint != region) && !compatibility.is_minio() {
        let message = format!("The specified location-constraint is not valid; the region of this gateway is {region}");
        return Err(S3Error::with_message(S3ErrorCode::InvalidLocationConstraint, message));
    }
    let tags = configuration.tags.as_deref().unwrap_or_default();
    tagging::check(tags, tagging::TagLimits::BUCKET)?;
    Ok((tags, ownership, canned_acl))
}

fn create_output(bucket: &str) -> CreateBucketOutput {
    CreateBucketOutput { location: Some(format!("/{bucket}")), ..Default::default() }
}

pub(crate) async fn delete(caller: &S3Caller, input: &DeleteBucketInput) -> S3Result<()> {
    caller.objects.delete_bucket(&input.bucket).await.map_err(failure::to_s3)
}

pub(crate) async fn head(caller: &S3Caller, region: &str, bucket: &str) -> S3Result<HeadBucketOutput> {
    caller.objects.bucket(bucket).await.map_err(failure::to_s3)?;
    Ok(HeadBucketOutput { bucket_region: Some(region.to_owned()), ..Default::default() })
}

pub(crate) async fn location(caller: &S3Caller, region: &str, bucket: &str) -> S3Result<GetBucketLocationOutput> {
    caller.objects.bucket(bucket).await.map_err(failure::to_s3)?;
    let constraint = (region != DEFAULT_REGION).then(|| BucketLocationConstraint::from(region.to_owned()));
    Ok(GetBucketLocationOutput { location_constraint: constraint })
}

pub(crate) async fn list(caller: &S3Caller, region: &str, input: ListBucketsInput) -> S3Result<ListBucketsOutput> {
    let ListBucketsInput { bucket_region, continuation_token, max_buckets, prefix } = input;
    let max = match max_buckets {
        None => MAX_BUCKETS,
        Some(max) if (1..=MAX_BUCKETS as i32).contains(&max) => max as usize,
        Some(_) => return Err(invalid(format!("max-buckets must be between 1 and {MAX_BUCKETS}"))),
    };
    let after = continuation_token.as_deref().map(from_token).transpose()?.unwrap_or_default();
    let visible_buckets = caller.visible_buckets(caller.objects.buckets().await.map_err(failure::to_s3)?)?;
    let matches_region = bucket_region.is_none_or(|requested| requested == region);
    let mut matches = visible_buckets.into_iter().filter(|bucket| {
        let matches_filter = matches_region && prefix.as_ref().is_none_or(|prefix| bucket.name.starts_with(prefix));
        matches_filter && bucket.name.as_bytes() > after.as_slice()
    });
    let page: Vec<_> = matches.by_ref().take(max).collect();
    let next_token = page.last().filter(|_| matches.next().is_some()).map(|last| to_token(last.name.as_bytes()));
    let buckets = page.into_iter().map(|bucket| Bucket {
        name: Some(bucket.name),
        creation_date: Some(timestamp(bucket.created)),
        ..Default::default()
    });
    Ok(ListBucketsOutput {
        buckets: Some(buckets.collect()),
        continuation_token: next_token,
        owner: Some(owner(caller.user.uid)),
        prefix,
    })
}
