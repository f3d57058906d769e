//! Ownership controls of buckets: whether access control lists count.

use s3s::dto::{ObjectOwnership, OwnershipControls, OwnershipControlsRule, PutBucketOwnershipControlsInput};
use s3s::{S3Error, S3ErrorCode, S3Result};

use super::settings::own;
use crate::auth::access::Caller;
use crate::auth::acl::{Ownership, Readers};
use crate::auth::buckets::Buckets;
use crate::protocol::failure;

pub(crate) async fn get(caller: &Caller, name: &str) -> S3Result<OwnershipControls> {
    caller.objects.bucket(name).await.map_err(failure::of)?;
    let ownership = caller.buckets().look_up(name).await?.ownership.name();
    let ownership = ownership.ok_or_else(|| S3Error::new(S3ErrorCode::OwnershipControlsNotFoundError))?;
    let object_ownership = ObjectOwnership::from_static(ownership);
    Ok(OwnershipControls { rules: vec![OwnershipControlsRule { object_ownership }] })
}

pub(crate) async fn put(caller: &Caller, buckets: &Buckets, input: &PutBucketOwnershipControlsInput) -> S3Result<()> {
    let [rule] = &input.ownership_controls.rules[..] else { return Err(S3Error::new(S3ErrorCode::MalformedXML)) };
    keep(caller, buckets, &input.bucket, read(rule.object_ownership.as_str())?).await
}

pub(crate) async fn delete(caller: &Caller, buckets: &Buckets, name: &str) -> S3Result<()> {
    keep(caller, buckets, name, Ownership::Removed).await
}

pub(crate) fn read(name: &str) -> S3Result<Ownership> {
    Ownership::of_name(name).ok_or_else(|| S3Error::new(S3ErrorCode::MalformedXML))
}

async fn keep(caller: &Caller, buckets: &Buckets, name: &str, ownership: Ownership) -> S3Result<()> {
    let bucket = own(caller, buckets, name).await?;
    if ownership == Ownership::Enforced && bucket.readers != Readers::Owner {
        return Err(S3Error::new(S3ErrorCode::InvalidBucketAclWithObjectOwnership));
    }
    let stored = ownership.store(&buckets.superuser().objects(), bucket.inode).await;
    buckets.forget(name);
    stored
}
