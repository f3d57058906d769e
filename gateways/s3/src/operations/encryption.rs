//! Decides the encryption of new objects, and describes that of existing ones.

use s3s::{S3Error, S3ErrorCode, S3Result};
use types::{Code, InodeId};

use crate::auth::access::S3Caller;
use crate::protocol::failure::{self, invalid, not_implemented};
use crate::protocol::sse::managed::{ManagedEncryption, S3_KEY};
use crate::protocol::sse::object::ObjectEncryption;
use crate::protocol::sse::request::RequestedEncryption;

/// Returns the encryption of a new object or upload, and a caller that stores it with that key.
pub(super) async fn choose(
    mut caller: S3Caller,
    (bucket, object): (&str, &str),
    requested: RequestedEncryption,
) -> S3Result<(S3Caller, ObjectEncryption)> {
    let RequestedEncryption { managed, key, has_bucket_key, customer_key } = requested;
    if customer_key.is_some() {
        if caller.buckets().find(bucket).await?.blocks_customer_keys {
            let message = "This bucket blocks uploads with customer-provided keys (SSE-C).";
            return Err(S3Error::with_message(S3ErrorCode::AccessDenied, message));
        }
        caller.objects.check_customer_key_support().await.map_err(failure::to_s3)?;
        return Ok((caller, ObjectEncryption { customer_key, ..ObjectEncryption::default() }));
    }
    if managed.is_some() {
        require_master_key(&caller)?;
    }
    if let Some(key) = &key {
        caller.objects = caller.objects.with_encryption_key(key).await.map_err(key_error)?;
    }
    let key = caller.objects.new_object_key(bucket, object.as_bytes()).await.map_err(failure::to_s3)?;
    let key = match (key, &managed) {
        (Some(key), _) => key,
        (None, None) => return Ok((caller, ObjectEncryption::default())),
        (None, Some(managed)) if managed.is_kms => {
            return Err(invalid("The bucket has no default key, so aws:kms requires a KMS key id."));
        }
        (None, Some(_)) => S3_KEY.to_owned(),
    };
    // Naming the key keeps the response true if the bucket loses its key during the request.
    caller.objects = caller.objects.with_encryption_key(&key).await.map_err(failure::to_s3)?;
    let default = default_form(&caller, bucket, &key).await?;
    let has_bucket_key = has_bucket_key.unwrap_or(default.has_bucket_key);
    let managed = Some(ManagedEncryption { has_bucket_key, ..managed.unwrap_or(default) });
    Ok((caller, ObjectEncryption { key: Some(key), managed, customer_key: None }))
}

/// Returns what replaces the result of [`choose`] if an object is copied onto itself without encryption headers.
///
/// Tools do that to change metadata. The object keeps its key if that was chosen, or if it would become plaintext.
pub(super) async fn keep(
    caller: &S3Caller,
    default: &ObjectEncryption,
    (inode, original): (InodeId, &ObjectEncryption),
) -> S3Result<Option<(S3Caller, ObjectEncryption)>> {
    let Some(key) = original.key.as_ref().filter(|key| default.key.as_ref() != Some(key)) else { return Ok(None) };
    if default.key.is_some() {
        match caller.buckets().superuser().status(inode).await {
            Ok(status) if !status.is_key_chosen => return Ok(None),
            // The copy finds out that its source has changed.
            Err(error) if error.code() != Code::NotFound => return Err(failure::to_s3(error)),
            Ok(_) | Err(_) => {}
        }
    }
    let mut caller = caller.clone();
    caller.objects = caller.objects.with_encryption_key(key).await.map_err(failure::to_s3)?;
    Ok(Some((caller, original.clone())))
}

/// Returns the encryption of an object or upload without a customer key. Other interfaces store no form.
pub(super) async fn describe(
    caller: &S3Caller,
    bucket: &str,
    key: Option<String>,
    stored_form: Option<ManagedEncryption>,
) -> S3Result<ObjectEncryption> {
    let managed = match (&key, stored_form) {
        (None, _) => None,
        (Some(_), Some(form)) => Some(form),
        (Some(key), None) => Some(default_form(caller, bucket, key).await?),
    };
    Ok(ObjectEncryption { key, managed, customer_key: None })
}

async fn default_form(caller: &S3Caller, bucket: &str, key: &str) -> S3Result<ManagedEncryption> {
    let bucket = caller.buckets().find(bucket).await?;
    let default = bucket.encryption.as_ref().filter(|default| default.key == key);
    Ok(default.map_or_else(|| ManagedEncryption::of_key(key), |default| default.managed.clone()))
}

pub(super) fn require_master_key(caller: &S3Caller) -> S3Result<()> {
    match caller.buckets().superuser().may_encrypt() {
        true => Ok(()),
        false => Err(not_implemented("SSE-S3 or SSE-KMS in a cluster without a master key")),
    }
}

/// Converts the error of selecting a key. A malformed name is reported like an unknown one.
pub(super) fn key_error(error: client::Error) -> S3Error {
    match error.code() {
        Code::InvalidArgument => failure::unknown_key(&error.brief()),
        _ => failure::to_s3(error),
    }
}
