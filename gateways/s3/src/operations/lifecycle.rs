//! The lifecycle rules of a bucket. The leader of the namenodes applies them.

use client::Attributes;
use client::objects::lifecycle::{self, LifecycleRule, ObjectFacts};
use s3s::dto::{
    GetBucketLifecycleConfigurationOutput, PutBucketLifecycleConfigurationInput, PutBucketLifecycleConfigurationOutput,
};
use s3s::{S3Error, S3ErrorCode, S3Result};

use super::settings::require_owner;
use super::storage_class;
use crate::auth::access::S3Caller;
use crate::protocol::dto::{http_date, timestamp};
use crate::protocol::lifecycle::{document, parse};
use crate::protocol::{failure, key};

pub(crate) async fn get(caller: &S3Caller, name: &str) -> S3Result<GetBucketLifecycleConfigurationOutput> {
    let bucket = require_owner(caller, caller.buckets(), name).await?;
    if bucket.lifecycle.is_empty() {
        return Err(S3Error::new(S3ErrorCode::NoSuchLifecycleConfiguration));
    }
    let rules = Some(bucket.lifecycle.iter().map(document).collect());
    Ok(GetBucketLifecycleConfigurationOutput { rules, ..Default::default() })
}

pub(crate) async fn put(
    caller: &S3Caller,
    input: &PutBucketLifecycleConfigurationInput,
) -> S3Result<PutBucketLifecycleConfigurationOutput> {
    let rules = parse(input.lifecycle_configuration.as_ref().map_or(&[], |document| &document.rules))?;
    for transition in rules.iter().flat_map(|rule| &rule.transitions) {
        storage_class::resolve(caller, &transition.class).await?;
    }
    set(caller, &input.bucket, &rules).await.map(|()| PutBucketLifecycleConfigurationOutput::default())
}

pub(crate) async fn delete(caller: &S3Caller, name: &str) -> S3Result<()> {
    // Return early, so that this also succeeds at cluster levels that predate lifecycle rules.
    if require_owner(caller, caller.buckets(), name).await?.lifecycle.is_empty() {
        return Ok(());
    }
    set(caller, name, &[]).await
}

async fn set(caller: &S3Caller, bucket: &str, rules: &[LifecycleRule]) -> S3Result<()> {
    let result = caller.objects.set_lifecycle(bucket, rules).await;
    caller.buckets().invalidate(bucket);
    result.map_err(failure::to_s3)
}

/// Returns the value of `x-amz-expiration` for a current object with the given stored tags, if a rule expires it.
pub(super) async fn expiration(
    caller: &S3Caller,
    (bucket, key): (&str, &str),
    attributes: &Attributes,
    tags: &[u8],
) -> Option<String> {
    let bucket = caller.buckets().find(bucket).await.ok()?;
    if bucket.lifecycle.is_empty() || key::in_snapshot(key).is_some() {
        return None;
    }
    let tags = types::tags::parse(tags).unwrap_or_default();
    let object = ObjectFacts { key: key.as_bytes(), length: attributes.length.get(), tags: &tags };
    let (due, rule) = lifecycle::expiration(&bucket.lifecycle, &object, attributes.mtime)?;
    Some(format!(r#"expiry-date="{}", rule-id="{}""#, http_date(&timestamp(due)).ok()?, urlencoding::encode(&rule.id)))
}
