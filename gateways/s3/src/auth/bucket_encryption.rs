//! The default encryption of a bucket, which is the key of its directory, and whether it blocks customer keys.

use client::Client;
use client::objects::Objects;
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::{Code, InodeId};

use crate::protocol::failure;
use crate::protocol::sse::managed::{ManagedEncryption, S3_KEY};
use crate::protocol::stored::StoredMetadata as _;

/// The attribute of a bucket's directory that holds the options of `PutBucketEncryption`.
pub(crate) const OPTIONS_ATTRIBUTE: &[u8] = b"trusted.s3.encryption";

/// The attribute of a bucket's directory that is present while the bucket refuses new objects with customer keys.
pub(crate) const BLOCKED_ATTRIBUTE: &[u8] = b"trusted.s3.blocks-sse-c";

pub(super) async fn blocks_customer_keys(superuser: &Objects, directory: InodeId) -> S3Result<bool> {
    Ok(superuser.attribute(directory, BLOCKED_ATTRIBUTE).await.map_err(failure::to_s3)?.is_some())
}

/// The key that new objects of a bucket get by default.
#[derive(Debug, Clone)]
pub(crate) struct BucketEncryption {
    pub(crate) key: String,
    /// Whether a directory above the bucket sets the key. Such a key counts as SSE-S3, so that encrypting a whole
    /// cluster does not change its etags.
    pub(crate) is_inherited: bool,
    pub(crate) managed: ManagedEncryption,
}

impl BucketEncryption {
    /// Reads the encryption of a bucket. It sends no request to a cluster without keys.
    pub(super) async fn load(superuser: &Client, directory: InodeId) -> S3Result<Option<Self>> {
        if !superuser.may_encrypt() {
            return Ok(None);
        }
        let objects = superuser.objects();
        let found = tokio::try_join!(
            superuser.status(directory),
            superuser.directory_key(directory),
            objects.attribute(directory, OPTIONS_ATTRIBUTE)
        );
        let (status, effective, options) = found.map_err(|error| match error.code() {
            Code::NotFound => S3Error::new(S3ErrorCode::NoSuchBucket),
            _ => failure::to_s3(error),
        })?;
        let is_inherited = status.encryption_key.is_none();
        let Some(key) = status.encryption_key.or(effective.map(|(key, _)| key)) else { return Ok(None) };
        let mut managed = ManagedEncryption::from_bytes(&options.unwrap_or_default()).unwrap_or_default();
        managed.is_kms = !is_inherited && (managed.is_kms || key != S3_KEY);
        Ok(Some(Self { key, is_inherited, managed }))
    }
}
