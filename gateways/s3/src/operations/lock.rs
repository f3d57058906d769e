//! Object lock: the configuration of a bucket, and the retention and legal hold of a version.

use std::time::SystemTime;

use client::objects::{ObjectLock, ObjectVersion, Versioning};
use s3s::dto::{
    GetObjectLegalHoldInput, GetObjectLegalHoldOutput, GetObjectLockConfigurationOutput, GetObjectRetentionInput,
    GetObjectRetentionOutput, ObjectLockLegalHold, ObjectLockLegalHoldStatus, ObjectLockRetention,
    ObjectLockRetentionMode, PutObjectLegalHoldInput, PutObjectLegalHoldOutput, PutObjectLockConfigurationInput,
    PutObjectLockConfigurationOutput, PutObjectRetentionInput, PutObjectRetentionOutput, Timestamp,
};
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::Code;

use super::lookup::{RequestedObject, requested_object};
use super::{defaults, versioning};
use crate::auth::access::S3Caller;
use crate::protocol::failure::{self, invalid, malformed, not_implemented};
use crate::protocol::lock;

pub(crate) async fn get_configuration(caller: &S3Caller, bucket: &str) -> S3Result<GetObjectLockConfigurationOutput> {
    let Some(Versioning::Locking { default }) = versioning::state(caller, bucket).await? else {
        return Err(defaults::not_configured(caller, bucket, S3ErrorCode::ObjectLockConfigurationNotFoundError).await);
    };
    Ok(GetObjectLockConfigurationOutput { object_lock_configuration: Some(lock::configuration(default)) })
}

pub(crate) async fn put_configuration(
    caller: &S3Caller,
    input: &PutObjectLockConfigurationInput,
) -> S3Result<PutObjectLockConfigurationOutput> {
    let document = input.object_lock_configuration.as_ref().ok_or_else(missing_body)?;
    let default = lock::parse_configuration(document)?;
    versioning::set(caller, &input.bucket, Versioning::Locking { default }).await?;
    Ok(PutObjectLockConfigurationOutput::default())
}

/// Enables versioning and object lock on a new bucket.
pub(super) async fn enable(caller: &S3Caller, bucket: &str) -> S3Result<()> {
    versioning::set(caller, bucket, Versioning::Enabled).await?;
    versioning::set(caller, bucket, Versioning::Locking { default: None }).await
}

pub(super) async fn is_enabled(caller: &S3Caller, bucket: &str) -> S3Result<bool> {
    Ok(matches!(versioning::state(caller, bucket).await?, Some(Versioning::Locking { .. })))
}

pub(crate) async fn get_retention(
    caller: &S3Caller,
    input: &GetObjectRetentionInput,
) -> S3Result<GetObjectRetentionOutput> {
    let retention = read(caller, requested_object!(input)?).await?.retention.ok_or_else(not_set)?;
    let mode = Some(ObjectLockRetentionMode::from_static(lock::mode_name(retention.mode)));
    let retention = ObjectLockRetention { mode, retain_until_date: Some(lock::retain_until(retention)) };
    Ok(GetObjectRetentionOutput { retention: Some(retention) })
}

pub(crate) async fn put_retention(
    caller: &S3Caller,
    input: &PutObjectRetentionInput,
) -> S3Result<PutObjectRetentionOutput> {
    let name = requested_object!(input)?;
    let retention = lock::parse_retention(input.retention.as_ref().ok_or_else(missing_body)?)?;
    check_lockable(caller, name.bucket, name.key).await?;
    let bypass = input.bypass_governance_retention == Some(true);
    match caller.objects.set_retention((name.bucket, name.key.as_bytes()), name.version, retention, bypass).await {
        Ok(()) => Ok(PutObjectRetentionOutput::default()),
        Err(error) => Err(change_error(caller, name, error).await),
    }
}

pub(crate) async fn get_legal_hold(
    caller: &S3Caller,
    input: &GetObjectLegalHoldInput,
) -> S3Result<GetObjectLegalHoldOutput> {
    let is_on = read(caller, requested_object!(input)?).await?.legal_hold.ok_or_else(not_set)?;
    let status = Some(ObjectLockLegalHoldStatus::from_static(lock::hold_name(is_on)));
    Ok(GetObjectLegalHoldOutput { legal_hold: Some(ObjectLockLegalHold { status }) })
}

pub(crate) async fn put_legal_hold(
    caller: &S3Caller,
    input: &PutObjectLegalHoldInput,
) -> S3Result<PutObjectLegalHoldOutput> {
    let name = requested_object!(input)?;
    let status = input.legal_hold.as_ref().ok_or_else(missing_body)?.status.as_ref();
    let is_on = status.and_then(|status| lock::parse_hold(status.as_str()));
    let is_on = is_on.ok_or_else(|| malformed("the legal hold must be ON or OFF"))?;
    check_lockable(caller, name.bucket, name.key).await?;
    match caller.objects.set_legal_hold((name.bucket, name.key.as_bytes()), name.version, is_on).await {
        Ok(()) => Ok(PutObjectLegalHoldOutput::default()),
        Err(error) => Err(change_error(caller, name, error).await),
    }
}

/// Validates the lock of a new object before the body is read. The namenode checks it again when it stores the object.
pub(super) async fn check_new(caller: &S3Caller, bucket: &str, key: &str, requested: ObjectLock) -> S3Result<()> {
    if requested == ObjectLock::default() {
        return Ok(());
    }
    check_lockable(caller, bucket, key).await?;
    if requested.retention.is_some_and(|retention| lock::retain_until(retention) <= Timestamp::from(SystemTime::now()))
    {
        return Err(invalid("the retain until date must be in the future"));
    }
    Ok(())
}

/// Returns the parts of a version's lock that the caller may see in the headers of `GetObject` and `HeadObject`.
pub(super) async fn visible(
    caller: &S3Caller,
    name: RequestedObject<'_>,
    version: Option<ObjectVersion>,
) -> ObjectLock {
    let mut lock = version.map(|version| version.lock).unwrap_or_default();
    if lock.retention.is_some() && !caller.is_also_authorized("GetObjectRetention", name.bucket, name.key).await {
        lock.retention = None;
    }
    if lock.legal_hold.is_some() && !caller.is_also_authorized("GetObjectLegalHold", name.bucket, name.key).await {
        lock.legal_hold = None;
    }
    lock
}

async fn read(caller: &S3Caller, name: RequestedObject<'_>) -> S3Result<ObjectLock> {
    check_enabled(caller, name.bucket).await?;
    let (_, version) = name.head(caller, false).await.map_err(|error| caller.hide_missing_key(error))?;
    Ok(version.map(|version| version.lock).unwrap_or_default())
}

async fn check_lockable(caller: &S3Caller, bucket: &str, key: &str) -> S3Result<()> {
    check_enabled(caller, bucket).await?;
    if key.ends_with('/') {
        return Err(not_implemented("object lock on a key that ends with a slash"));
    }
    Ok(())
}

async fn check_enabled(caller: &S3Caller, bucket: &str) -> S3Result<()> {
    if is_enabled(caller, bucket).await? {
        return Ok(());
    }
    Err(S3Error::with_message(S3ErrorCode::InvalidRequest, "Bucket is missing Object Lock Configuration"))
}

async fn change_error(caller: &S3Caller, name: RequestedObject<'_>, error: client::Error) -> S3Error {
    match error.code() {
        Code::NotFound => caller.hide_missing_key(name.not_found(caller).await),
        Code::NoAttribute => S3Error::with_message(S3ErrorCode::MethodNotAllowed, "a delete marker cannot be locked"),
        _ => failure::lock_error_to_s3(error),
    }
}

fn missing_body() -> S3Error {
    S3Error::new(S3ErrorCode::MissingRequestBodyError)
}

fn not_set() -> S3Error {
    S3Error::new(S3ErrorCode::NoSuchObjectLockConfiguration)
}
