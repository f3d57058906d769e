//! Access control lists of buckets and objects, as requests see and put them.

use s3s::dto::{AccessControlPolicy, GetBucketAclOutput, GetObjectAclOutput};
use s3s::{S3Error, S3ErrorCode, S3Result};

use super::lookup::RequestedObject;
use super::settings::own;
use crate::auth::access::Caller;
use crate::auth::acl::{Readers, Wanted};
use crate::auth::buckets::Buckets;
use crate::protocol::dto::owner;
use crate::protocol::failure;

pub(crate) async fn of_bucket(caller: &Caller, name: &str) -> S3Result<GetBucketAclOutput> {
    caller.objects.bucket(name).await.map_err(failure::of)?;
    let bucket = caller.buckets().look_up(name).await?;
    let uid = bucket.owner.uid;
    let readers = if bucket.has_lists() { bucket.readers } else { Readers::Owner };
    Ok(GetBucketAclOutput { grants: Some(readers.grants(uid)), owner: Some(owner(uid)) })
}

pub(crate) async fn of_object(caller: &Caller, name: RequestedObject<'_>) -> S3Result<GetObjectAclOutput> {
    let found = name.head(caller, false).await?.0.attributes;
    let bucket = caller.buckets().find(name.bucket).await?;
    let objects = caller.buckets().superuser().objects();
    let readers = if bucket.has_lists() { Readers::load(&objects, found.inode).await? } else { Readers::Owner };
    let grants = Some(readers.grants(found.uid));
    let owner = Some(owner(found.uid));
    Ok(GetObjectAclOutput { grants, owner, ..Default::default() })
}

pub(crate) async fn put_of_bucket(
    caller: &Caller,
    buckets: &Buckets,
    name: &str,
    list: (Wanted<'_>, Option<&AccessControlPolicy>),
) -> S3Result<()> {
    let bucket = own(caller, buckets, name).await?;
    let readers = read(caller, name, list, bucket.owner.uid).await?;
    let stored = readers.store(&buckets.superuser().objects(), bucket.inode).await;
    buckets.forget(name);
    stored
}

/// The owner of an object does it, and that of its bucket.
pub(crate) async fn put_of_object(
    caller: &Caller,
    name: RequestedObject<'_>,
    list: (Wanted<'_>, Option<&AccessControlPolicy>),
) -> S3Result<()> {
    let found = name.head(caller, false).await?.0.attributes;
    let bucket = caller.buckets().find(name.bucket).await?;
    if ![0, found.uid, bucket.owner.uid].contains(&caller.user.uid) {
        return Err(S3Error::new(S3ErrorCode::AccessDenied));
    }
    let readers = read(caller, name.bucket, list, found.uid).await?;
    readers.store(&caller.buckets().superuser().objects(), found.inode).await
}

/// Whom a list lets read: one that is named, or spelled out.
async fn read(
    caller: &Caller,
    bucket: &str,
    (wanted, policy): (Wanted<'_>, Option<&AccessControlPolicy>),
    uid: u32,
) -> S3Result<Readers> {
    let Some(policy) = policy else { return caller.readers(bucket, wanted).await };
    let canned = Readers::of_policy(policy, uid).map(Readers::canned);
    // What no canned list says is granted in another way.
    caller.readers(bucket, Wanted { canned, granted: canned.is_none() }).await
}
