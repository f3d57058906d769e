//! The ownership controls of buckets, which enable or disable ACLs.

use s3s::dto::{ObjectOwnership, OwnershipControls, OwnershipControlsRule, PutBucketOwnershipControlsInput};
use s3s::{S3Error, S3ErrorCode, S3Result};

use super::settings::require_owner;
use crate::auth::access::S3Caller;
use crate::auth::acl::{CannedAcl, OwnershipMode};
use crate::auth::buckets::Buckets;
use crate::protocol::failure;

pub(crate) async fn get(caller: &S3Caller, name: &str) -> S3Result<OwnershipControls> {
    caller.objects.bucket(name).await.map_err(failure::to_s3)?;
    let ownership = caller.buckets().look_up(name).await?.ownership.name();
    let ownership = ownership.ok_or_else(|| S3Error::new(S3ErrorCode::OwnershipControlsNotFoundError))?;
    let object_ownership = ObjectOwnership::from_static(ownership);
    Ok(OwnershipControls { rules: vec![OwnershipControlsRule { object_ownership }] })
}

pub(crate) async fn put(caller: &S3Caller, buckets: &Buckets, input: &PutBucketOwnershipControlsInput) -> S3Result<()> {
    let [rule] = &input.ownership_controls.rules[..] else { return Err(S3Error::new(S3ErrorCode::MalformedXML)) };
    store_ownership(caller, buckets, &input.bucket, parse(rule.object_ownership.as_str())?).await
}

pub(crate) async fn delete(caller: &S3Caller, buckets: &Buckets, name: &str) -> S3Result<()> {
    store_ownership(caller, buckets, name, OwnershipMode::Removed).await
}

pub(crate) fn parse(name: &str) -> S3Result<OwnershipMode> {
    OwnershipMode::from_name(name).ok_or_else(|| S3Error::new(S3ErrorCode::MalformedXML))
}

async fn store_ownership(caller: &S3Caller, buckets: &Buckets, name: &str, ownership: OwnershipMode) -> S3Result<()> {
    let bucket = require_owner(caller, buckets, name).await?;
    if ownership == OwnershipMode::Enforced && bucket.canned_acl != CannedAcl::Owner {
        return Err(S3Error::new(S3ErrorCode::InvalidBucketAclWithObjectOwnership));
    }
    let result = ownership.store(&buckets.superuser().objects(), bucket.inode).await;
    buckets.invalidate(name);
    result
}
