//! The stored settings of a bucket: its policy, public access block and CORS rules.

use std::cell::RefCell;

use client::Client;
use client::objects::BucketSetting;
use s3s::dto::{
    GetBucketCorsOutput, GetBucketPolicyOutput, GetBucketPolicyStatusOutput, GetPublicAccessBlockOutput, PolicyStatus,
    PutBucketCorsInput, PutBucketPolicyInput, PutPublicAccessBlockInput,
};
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::auth::access::S3Caller;
use crate::auth::buckets::{BucketPolicy, Buckets, CachedBucket};
use crate::auth::policy::{Policy, PolicyRecord};
use crate::auth::public_access::PublicAccessBlock;
use crate::auth::users::ResolvedUsers;
use crate::protocol::cors::CorsRules;
use crate::protocol::failure;

/// Looks up a bucket, bypassing the cache. Fails with `AccessDenied` unless the caller is its owner or the superuser.
pub(super) async fn require_owner(
    caller: &S3Caller,
    buckets: &Buckets,
    name: &str,
) -> S3Result<std::sync::Arc<CachedBucket>> {
    let bucket = buckets.look_up(name).await?;
    if [0, bucket.owner.uid].contains(&caller.user.uid) {
        Ok(bucket)
    } else {
        Err(S3Error::new(S3ErrorCode::AccessDenied))
    }
}

async fn store_setting(
    caller: &S3Caller,
    buckets: &Buckets,
    name: &str,
    setting: BucketSetting,
    value: Option<Vec<u8>>,
) -> S3Result<()> {
    let result = caller.objects.set_bucket_setting(name, setting, value).await;
    // Invalidate even after an error, because the change may have been applied.
    buckets.invalidate(name);
    result.map_err(failure::to_s3)
}

pub(crate) async fn put_policy(caller: &S3Caller, buckets: &Buckets, input: PutBucketPolicyInput) -> S3Result<()> {
    let bucket = require_owner(caller, buckets, &input.bucket).await?;
    let (record, policy) = parse_policy(&input.policy, &input.bucket, buckets.superuser()).await?;
    check_public(bucket.block, &policy)?;
    store_setting(caller, buckets, &input.bucket, BucketSetting::Policy, Some(record.encode())).await
}

/// Fails with `AccessDenied` if a policy is public, and the public access block of its bucket forbids that.
pub(crate) fn check_public(block: Option<PublicAccessBlock>, policy: &Policy) -> S3Result<()> {
    if block.is_some_and(|block| block.block_public_policy) && policy.is_public() {
        let message = "the policy is public, which the public access block of the bucket does not allow";
        return Err(S3Error::with_message(S3ErrorCode::AccessDenied, message));
    }
    Ok(())
}

/// Parses a policy and resolves its user names. The parser is synchronous, so it is run again after each lookup.
pub(crate) async fn parse_policy(text: &str, bucket: &str, client: &Client) -> S3Result<(PolicyRecord, Policy)> {
    let mut users = ResolvedUsers::default();
    loop {
        let unresolved_name = RefCell::new(None);
        let result = PolicyRecord::create(text.to_owned(), bucket, |name| {
            let uid = users.get(name);
            if uid.is_none() {
                *unresolved_name.borrow_mut() = Some(name.to_owned());
            }
            uid
        });
        match (result, unresolved_name.into_inner()) {
            (Ok(result), _) => return Ok(result),
            (Err(_), Some(name)) if users.look_up(client, &name).await? => {}
            (Err(error), _) => return Err(S3Error::with_message(S3ErrorCode::MalformedPolicy, error.to_string())),
        }
    }
}

pub(crate) async fn get_policy(caller: &S3Caller, buckets: &Buckets, name: &str) -> S3Result<GetBucketPolicyOutput> {
    match &require_owner(caller, buckets, name).await?.policy {
        BucketPolicy::Absent => Err(S3Error::new(S3ErrorCode::NoSuchBucketPolicy)),
        BucketPolicy::Known { record, .. } => Ok(GetBucketPolicyOutput { policy: Some(record.text.clone()) }),
        BucketPolicy::Unreadable => Err(unreadable_policy_error()),
    }
}

pub(crate) async fn policy_status(
    caller: &S3Caller,
    buckets: &Buckets,
    name: &str,
) -> S3Result<GetBucketPolicyStatusOutput> {
    let is_public = match &require_owner(caller, buckets, name).await?.policy {
        BucketPolicy::Absent => return Err(S3Error::new(S3ErrorCode::NoSuchBucketPolicy)),
        BucketPolicy::Known { policy, .. } => policy.is_public(),
        BucketPolicy::Unreadable => return Err(unreadable_policy_error()),
    };
    Ok(GetBucketPolicyStatusOutput { policy_status: Some(PolicyStatus { is_public: Some(is_public) }) })
}

fn unreadable_policy_error() -> S3Error {
    S3Error::with_message(S3ErrorCode::InternalError, "the bucket policy cannot be parsed; replace or delete it")
}

pub(crate) async fn put_block(caller: &S3Caller, buckets: &Buckets, input: &PutPublicAccessBlockInput) -> S3Result<()> {
    require_owner(caller, buckets, &input.bucket).await?;
    let block = PublicAccessBlock::from_dto(&input.public_access_block_configuration);
    store_setting(caller, buckets, &input.bucket, BucketSetting::PublicAccessBlock, Some(block.encode())).await
}

pub(crate) async fn get_block(
    caller: &S3Caller,
    buckets: &Buckets,
    name: &str,
) -> S3Result<GetPublicAccessBlockOutput> {
    match require_owner(caller, buckets, name).await?.block {
        Some(block) => Ok(GetPublicAccessBlockOutput { public_access_block_configuration: Some(block.to_dto()) }),
        None => {
            let message = "The public access block configuration was not found";
            Err(failure::custom("NoSuchPublicAccessBlockConfiguration", http::StatusCode::NOT_FOUND, message))
        }
    }
}

pub(crate) async fn put_cors(caller: &S3Caller, buckets: &Buckets, input: PutBucketCorsInput) -> S3Result<()> {
    require_owner(caller, buckets, &input.bucket).await?;
    let rules = CorsRules::from_dto(input.cors_configuration)?.encode()?;
    store_setting(caller, buckets, &input.bucket, BucketSetting::Cors, Some(rules)).await
}

pub(crate) async fn get_cors(caller: &S3Caller, buckets: &Buckets, name: &str) -> S3Result<GetBucketCorsOutput> {
    match &require_owner(caller, buckets, name).await?.cors {
        Some(rules) => Ok(GetBucketCorsOutput { cors_rules: Some(rules.to_dto()) }),
        None => Err(S3Error::new(S3ErrorCode::NoSuchCORSConfiguration)),
    }
}

pub(crate) async fn remove(caller: &S3Caller, buckets: &Buckets, name: &str, setting: BucketSetting) -> S3Result<()> {
    require_owner(caller, buckets, name).await?;
    store_setting(caller, buckets, name, setting, None).await
}
