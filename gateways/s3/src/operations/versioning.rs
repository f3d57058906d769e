//! The versioning state of a bucket.

use client::objects::Versioning;
use s3s::dto::{
    BucketVersioningStatus, GetBucketVersioningOutput, MFADelete, PutBucketVersioningInput, PutBucketVersioningOutput,
};
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::Code;

use crate::auth::access::S3Caller;
use crate::protocol::failure::{self, malformed, not_implemented};

pub(crate) async fn get(caller: &S3Caller, bucket: &str) -> S3Result<GetBucketVersioningOutput> {
    let status = state(caller, bucket).await?.map(|versioning| match versioning {
        Versioning::Enabled | Versioning::Locking { .. } => BucketVersioningStatus::ENABLED,
        Versioning::Suspended => BucketVersioningStatus::SUSPENDED,
    });
    Ok(GetBucketVersioningOutput { status: status.map(BucketVersioningStatus::from_static), mfa_delete: None })
}

pub(crate) async fn put(caller: &S3Caller, input: &PutBucketVersioningInput) -> S3Result<PutBucketVersioningOutput> {
    let document = &input.versioning_configuration;
    if input.mfa.is_some() || document.mfa_delete.as_ref().is_some_and(|mfa| mfa.as_str() != MFADelete::DISABLED) {
        return Err(not_implemented("MFA delete"));
    }
    let versioning = match document.status.as_ref().map(BucketVersioningStatus::as_str) {
        Some(BucketVersioningStatus::ENABLED) => Versioning::Enabled,
        Some(BucketVersioningStatus::SUSPENDED) => Versioning::Suspended,
        Some(_) => return Err(malformed("the status must be Enabled or Suspended")),
        None => return Err(S3Error::new(S3ErrorCode::IllegalVersioningConfigurationException)),
    };
    set(caller, &input.bucket, versioning).await.map(|()| PutBucketVersioningOutput {})
}

/// Returns the current state, bypassing the gateway's cache of buckets.
pub(super) async fn state(caller: &S3Caller, bucket: &str) -> S3Result<Option<Versioning>> {
    Ok(caller.objects.bucket_details(bucket).await.map_err(failure::to_s3)?.versioning)
}

/// Returns whether versioning was ever configured. That is irreversible, so only a negative cache entry must be
/// rechecked.
pub(super) async fn is_configured(caller: &S3Caller, bucket: &str) -> S3Result<bool> {
    Ok(caller.buckets().find(bucket).await?.is_versioned || state(caller, bucket).await?.is_some())
}

pub(super) async fn set(caller: &S3Caller, bucket: &str, versioning: Versioning) -> S3Result<()> {
    let result = caller.objects.set_versioning(bucket, versioning).await;
    caller.buckets().invalidate(bucket);
    result.map_err(|error| match error.code() {
        Code::PreconditionFailed => S3Error::with_message(S3ErrorCode::InvalidBucketState, error.to_string()),
        _ => failure::to_s3(error),
    })
}
