//! The `DeleteObject` and `DeleteObjects` operations.

use client::objects::Condition;
use futures::{StreamExt as _, stream};
use http::HeaderMap;
use s3s::dto::{
    DeleteObjectInput, DeleteObjectOutput, DeleteObjectsInput, DeleteObjectsOutput, DeletedObject, ETagCondition,
    Error, ObjectIdentifier,
};
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::VersionId;

use super::lookup::{RequestedObject, requested_object};
use super::versioning;
use crate::auth::access::{PendingAccess, S3Caller};
use crate::auth::policy;
use crate::protocol::condition;
use crate::protocol::document;
use crate::protocol::failure::{self, not_implemented};
use crate::protocol::version;

/// The number of objects that one request deletes concurrently.
const CONCURRENCY: usize = 16;
const MAX_OBJECTS: usize = 1000;

pub(crate) async fn object(caller: &S3Caller, input: DeleteObjectInput) -> S3Result<DeleteObjectOutput> {
    if input.if_match_last_modified_time.is_some() || input.if_match_size.is_some() {
        return Err(not_implemented("a condition on time or size"));
    }
    refuse_mfa(input.mfa.as_deref())?;
    let condition = condition::for_write(input.if_match.as_ref(), None)?;
    delete(caller, requested_object!(input)?, condition, input.bypass_governance_retention == Some(true)).await
}

/// Deletes the named version permanently. Without a version, a bucket with versioning gets a delete marker.
async fn delete(
    caller: &S3Caller,
    name: RequestedObject<'_>,
    condition: Option<Condition>,
    bypass_governance: bool,
) -> S3Result<DeleteObjectOutput> {
    let bucket = name.bucket;
    let key = name.key.as_bytes();
    let version = match name.version {
        // A delete without a version also works at cluster levels that predate versioning.
        Some(VersionId::NULL) if !versioning::is_configured(caller, bucket).await? => None,
        version => version,
    };
    let affected_version = match version {
        Some(id) => caller
            .objects
            .delete_version((bucket, key), id, condition, bypass_governance)
            .await
            .map_err(failure::lock_error_to_s3)?,
        None => caller.objects.delete_current(bucket, key, condition).await.map_err(failure::to_s3)?,
    };
    Ok(DeleteObjectOutput {
        delete_marker: affected_version.is_some_and(|version| version.is_delete_marker).then_some(true),
        version_id: version.map(version::format).or_else(|| version::header(affected_version)),
        ..Default::default()
    })
}

fn refuse_mfa(token: Option<&str>) -> S3Result<()> {
    token.map_or(Ok(()), |_| Err(not_implemented("MFA delete")))
}

/// Requires a digest header, so that a list of keys that was corrupted in transit is never deleted.
pub(crate) fn check_digest(headers: &HeaderMap) -> S3Result<()> {
    if document::has_digest(headers) {
        return Ok(());
    }
    let message = "Missing required header for this request: Content-MD5 OR x-amz-checksum-*";
    Err(S3Error::with_message(S3ErrorCode::InvalidRequest, message))
}

pub(crate) async fn objects(access: &PendingAccess, input: DeleteObjectsInput) -> S3Result<DeleteObjectsOutput> {
    let objects = input.delete.objects;
    if objects.is_empty() || objects.len() > MAX_OBJECTS {
        return Err(S3Error::new(S3ErrorCode::MalformedXML));
    }
    refuse_mfa(input.mfa.as_deref())?;
    let bypass = input.bypass_governance_retention == Some(true);
    let quiet = input.delete.quiet == Some(true);
    let bucket = input.bucket.as_str();
    let results = stream::iter(objects)
        .map(|object| async move { (delete_entry(access, bucket, &object, bypass).await, object) });
    let results: Vec<_> = results.buffered(CONCURRENCY).collect().await;
    let mut deleted = Vec::new();
    let mut errors = Vec::new();
    for (result, object) in results {
        let ObjectIdentifier { key, version_id, .. } = object;
        match result {
            Ok(_) if quiet => {}
            Ok(DeleteObjectOutput { delete_marker, version_id: affected_version, .. }) => {
                let delete_marker_version_id = delete_marker.and(affected_version);
                deleted.push(DeletedObject { key: Some(key), version_id, delete_marker, delete_marker_version_id });
            }
            Err(error) => errors.push(Error {
                code: Some(error.code().as_str().to_owned()),
                message: error.message().map(str::to_owned),
                key: Some(key),
                version_id,
            }),
        }
    }
    Ok(DeleteObjectsOutput { deleted: Some(deleted), errors: Some(errors), ..Default::default() })
}

async fn delete_entry(
    access: &PendingAccess,
    bucket: &str,
    object: &ObjectIdentifier,
    bypass_governance: bool,
) -> S3Result<DeleteObjectOutput> {
    if object.last_modified_time.is_some() || object.size.is_some() {
        return Err(not_implemented("a condition on time or size"));
    }
    // Unlike other operations, `DeleteObjects` in S3 reports a malformed id as `NoSuchVersion`.
    let version = version::parse(object.version_id.as_deref()).map_err(|_| S3ErrorCode::NoSuchVersion)?;
    let key = access.buckets().compatibility().key(&object.key);
    let name = RequestedObject { version, ..RequestedObject::new(bucket, key, None)? };
    let if_match = object.e_tag.clone().map(ETagCondition::ETag);
    let condition = condition::for_write(if_match.as_ref(), None)?;
    let modifiers = policy::ActionModifiers {
        version: name.version.is_some(),
        bypass_governance,
        ..policy::ActionModifiers::default()
    };
    let access = access.for_version(object.version_id.as_deref());
    let caller = access.authorize(&policy::actions("DeleteObject", modifiers), bucket, key).await?;
    delete(&caller, name, condition, bypass_governance).await
}
