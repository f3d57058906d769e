//! The `PutBucketEncryption`, `GetBucketEncryption` and `DeleteBucketEncryption` operations.

use std::collections::BTreeSet;

use s3s::dto::{
    BlockedEncryptionTypes, EncryptionType, GetBucketEncryptionOutput, PutBucketEncryptionInput, ServerSideEncryption,
    ServerSideEncryptionByDefault, ServerSideEncryptionConfiguration, ServerSideEncryptionRule,
};
use s3s::{S3ErrorCode, S3Result};
use types::InodeId;

use super::settings::require_owner;
use super::{defaults, encryption};
use crate::auth::access::S3Caller;
use crate::auth::bucket_encryption::{BLOCKED_ATTRIBUTE, BucketEncryption, OPTIONS_ATTRIBUTE};
use crate::protocol::failure::{self, malformed};
use crate::protocol::sse::managed::{S3_KEY, key_arn};
use crate::protocol::sse::request::RequestedEncryption;
use crate::protocol::stored::StoredMetadata as _;

/// The changes of a `PutBucketEncryption` request. What it omits stays as it is.
struct EncryptionChange {
    default: Option<RequestedEncryption>,
    blocks_customer_keys: Option<bool>,
}

pub(crate) async fn get(caller: &S3Caller, name: &str) -> S3Result<GetBucketEncryptionOutput> {
    let bucket = caller.buckets().look_up(name).await?;
    if bucket.encryption.is_none() && !bucket.blocks_customer_keys {
        let code = S3ErrorCode::ServerSideEncryptionConfigurationNotFoundError;
        return Err(defaults::not_configured(caller, name, code).await);
    }
    defaults::check(caller, name).await?;
    let default =
        bucket.encryption.as_ref().map(|BucketEncryption { key, managed, .. }| ServerSideEncryptionByDefault {
            kms_master_key_id: managed.is_kms.then(|| key_arn(key)),
            sse_algorithm: managed.algorithm(),
        });
    let blocked =
        || BlockedEncryptionTypes { encryption_type: Some(vec![EncryptionType::from_static(EncryptionType::SSE_C)]) };
    let rules = vec![ServerSideEncryptionRule {
        apply_server_side_encryption_by_default: default,
        blocked_encryption_types: bucket.blocks_customer_keys.then(blocked),
        bucket_key_enabled: Some(bucket.encryption.as_ref().is_some_and(|default| default.managed.has_bucket_key)),
    }];
    Ok(GetBucketEncryptionOutput {
        server_side_encryption_configuration: Some(ServerSideEncryptionConfiguration { rules }),
    })
}

pub(crate) async fn put(caller: &S3Caller, input: &PutBucketEncryptionInput) -> S3Result<()> {
    let name = &input.bucket;
    let bucket = require_owner(caller, caller.buckets(), name).await?;
    let EncryptionChange { default, blocks_customer_keys } = parse(&input.server_side_encryption_configuration)?;
    // The key comes first, because only it can be refused.
    if let Some(requested) = default {
        encryption::require_master_key(caller)?;
        let managed = requested.managed.unwrap_or_default();
        // An inherited key is SSE-S3 already, and the owner may not be allowed to replace it.
        if managed.is_kms || !bucket.encryption.as_ref().is_some_and(|current| current.is_inherited) {
            set_key(caller, name, bucket.inode, Some(requested.key.as_deref().unwrap_or(S3_KEY))).await?;
        }
        set_attribute(caller, (name, bucket.inode), OPTIONS_ATTRIBUTE, Some(&managed.to_bytes())).await?;
    }
    match blocks_customer_keys {
        Some(blocks) => set_attribute(caller, (name, bucket.inode), BLOCKED_ATTRIBUTE, blocks.then_some(b"1")).await,
        None => Ok(()),
    }
}

pub(crate) async fn delete(caller: &S3Caller, name: &str) -> S3Result<()> {
    let bucket = require_owner(caller, caller.buckets(), name).await?;
    if let Some(current) = &bucket.encryption {
        if !current.is_inherited {
            set_key(caller, name, bucket.inode, None).await?;
        }
        set_attribute(caller, (name, bucket.inode), OPTIONS_ATTRIBUTE, None).await?;
    }
    if bucket.blocks_customer_keys {
        set_attribute(caller, (name, bucket.inode), BLOCKED_ATTRIBUTE, None).await?;
    }
    Ok(())
}

async fn set_key(caller: &S3Caller, bucket: &str, directory: InodeId, key: Option<&str>) -> S3Result<()> {
    // Under a bucket policy the user is the owner, and not the signer.
    let result = caller.buckets().superuser().as_proxy_of(caller.user.clone()).set_directory_key(directory, key).await;
    caller.buckets().invalidate(bucket);
    result.map_err(encryption::key_error)
}

async fn set_attribute(
    caller: &S3Caller,
    (bucket, directory): (&str, InodeId),
    name: &[u8],
    value: Option<&[u8]>,
) -> S3Result<()> {
    let result = caller.buckets().superuser().objects().set_attribute(directory, name, value).await;
    caller.buckets().invalidate(bucket);
    result.map_err(failure::to_s3)
}

fn parse(configuration: &ServerSideEncryptionConfiguration) -> S3Result<EncryptionChange> {
    let [rule] = &configuration.rules[..] else {
        return Err(malformed("the configuration must have exactly one rule"));
    };
    let default = rule.apply_server_side_encryption_by_default.as_ref();
    if default.is_none() && rule.blocked_encryption_types.is_none() {
        return Err(malformed("the rule lacks ApplyServerSideEncryptionByDefault"));
    }
    Ok(EncryptionChange {
        default: default.map(|default| parse_default(default, rule.bucket_key_enabled)).transpose()?,
        blocks_customer_keys: rule.blocked_encryption_types.as_ref().map(parse_blocked).transpose()?,
    })
}

fn parse_blocked(blocked: &BlockedEncryptionTypes) -> S3Result<bool> {
    let types: BTreeSet<_> = blocked.encryption_type.iter().flatten().map(EncryptionType::as_str).collect();
    match Vec::from_iter(types)[..] {
        [] | [EncryptionType::NONE] => Ok(false),
        [EncryptionType::SSE_C] => Ok(true),
        _ => Err(malformed("BlockedEncryptionTypes must have either NONE or SSE-C")),
    }
}

fn parse_default(
    default: &ServerSideEncryptionByDefault,
    has_bucket_key: Option<bool>,
) -> S3Result<RequestedEncryption> {
    let algorithm = default.sse_algorithm.as_str();
    if ![ServerSideEncryption::AES256, ServerSideEncryption::AWS_KMS, ServerSideEncryption::AWS_KMS_DSSE]
        .contains(&algorithm)
    {
        return Err(malformed("SSEAlgorithm must be AES256 or aws:kms"));
    }
    RequestedEncryption::parse(Some(algorithm), default.kms_master_key_id.as_deref(), None, has_bucket_key, None)
}
