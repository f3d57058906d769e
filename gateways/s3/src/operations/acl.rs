//! Getting and setting the ACLs of buckets and objects.

use s3s::dto::{AccessControlPolicy, GetBucketAclOutput, GetObjectAclOutput};
use s3s::{S3Error, S3ErrorCode, S3Result};

use super::lookup::RequestedObject;
use super::settings::require_owner;
use crate::auth::access::S3Caller;
use crate::auth::acl::{CannedAcl, RequestedAcl};
use crate::auth::buckets::Buckets;
use crate::protocol::dto::owner;
use crate::protocol::failure;

pub(crate) async fn get_for_bucket(caller: &S3Caller, name: &str) -> S3Result<GetBucketAclOutput> {
    caller.objects.bucket(name).await.map_err(failure::to_s3)?;
    let bucket = caller.buckets().look_up(name).await?;
    let uid = bucket.owner.uid;
    let canned_acl = if bucket.acls_enabled() { bucket.canned_acl } else { CannedAcl::Owner };
    Ok(GetBucketAclOutput { grants: Some(canned_acl.grants(uid)), owner: Some(owner(uid)) })
}

pub(crate) async fn get_for_object(caller: &S3Caller, name: RequestedObject<'_>) -> S3Result<GetObjectAclOutput> {
    let attributes = name.head(caller, false).await?.0.attributes;
    let bucket = caller.buckets().find(name.bucket).await?;
    let objects = caller.buckets().superuser().objects();
    let canned_acl =
        if bucket.acls_enabled() { CannedAcl::load(&objects, attributes.inode).await? } else { CannedAcl::Owner };
    let grants = Some(canned_acl.grants(attributes.uid));
    let owner = Some(owner(attributes.uid));
    Ok(GetObjectAclOutput { grants, owner, ..Default::default() })
}

pub(crate) async fn put_for_bucket(
    caller: &S3Caller,
    buckets: &Buckets,
    name: &str,
    acl: (RequestedAcl<'_>, Option<&AccessControlPolicy>),
) -> S3Result<()> {
    let bucket = require_owner(caller, buckets, name).await?;
    let canned_acl = resolve_acl(caller, name, acl, bucket.owner.uid).await?;
    let result = canned_acl.store(&buckets.superuser().objects(), bucket.inode).await;
    buckets.invalidate(name);
    result
}

/// Sets the ACL of an object. The caller must own the object or its bucket, or be the superuser.
pub(crate) async fn put_for_object(
    caller: &S3Caller,
    name: RequestedObject<'_>,
    acl: (RequestedAcl<'_>, Option<&AccessControlPolicy>),
) -> S3Result<()> {
    let attributes = name.head(caller, false).await?.0.attributes;
    let bucket = caller.buckets().find(name.bucket).await?;
    if ![0, attributes.uid, bucket.owner.uid].contains(&caller.user.uid) {
        return Err(S3Error::new(S3ErrorCode::AccessDenied));
    }
    let canned_acl = resolve_acl(caller, name.bucket, acl, attributes.uid).await?;
    canned_acl.store(&caller.buckets().superuser().objects(), attributes.inode).await
}

/// Returns the validated ACL of a request, from its body if it has one and otherwise from its headers.
async fn resolve_acl(
    caller: &S3Caller,
    bucket: &str,
    (requested, policy): (RequestedAcl<'_>, Option<&AccessControlPolicy>),
    uid: u32,
) -> S3Result<CannedAcl> {
    let Some(policy) = policy else { return caller.check_acl(bucket, requested).await };
    let canned = CannedAcl::from_policy(policy, uid).map(CannedAcl::name);
    // Grants that match no canned ACL are rejected like `x-amz-grant-*` headers.
    caller.check_acl(bucket, RequestedAcl { canned, has_grants: canned.is_none() }).await
}
