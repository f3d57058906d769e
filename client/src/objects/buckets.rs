//! Creates, lists and deletes buckets, and stores their settings.

use proto::v1;
use proto::v1::op::Kind as Op;
use types::{Path, Timestamp};

use super::Objects;
use crate::metadata::{Metadata, Scope};
use crate::model::attributes::Attributes;
use crate::model::error::{Error, Fault};
use crate::model::{error, wire};

/// The metadata of a bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bucket {
    /// The name of the bucket.
    pub name: String,
    /// The time at which the bucket was created.
    pub created: Timestamp,
    /// The attributes of the bucket's directory.
    pub attributes: Attributes,
    /// The settings, which only [`Objects::bucket`] returns, and only to the owner and the superuser.
    pub settings: Vec<(BucketSetting, Vec<u8>)>,
}

/// The kind of an S3 setting that is stored with a bucket. Its value is opaque to the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BucketSetting {
    /// The bucket policy.
    Policy,
    /// The public access block configuration.
    PublicAccessBlock,
    /// The CORS configuration.
    Cors,
}

impl BucketSetting {
    fn from_wire(kind: v1::BucketSettingKind) -> Option<Self> {
        use v1::BucketSettingKind as Kind;
        match kind {
            Kind::Unspecified => None,
            Kind::Policy => Some(Self::Policy),
            Kind::PublicAccessBlock => Some(Self::PublicAccessBlock),
            Kind::Cors => Some(Self::Cors),
        }
    }

    const fn kind(self) -> v1::BucketSettingKind {
        match self {
            Self::Policy => v1::BucketSettingKind::Policy,
            Self::PublicAccessBlock => v1::BucketSettingKind::PublicAccessBlock,
            Self::Cors => v1::BucketSettingKind::Cors,
        }
    }
}

impl Objects {
    /// Creates a bucket backed by the directory at `place`, creating the directory if it does not exist.
    ///
    /// # Errors
    ///
    /// - [`Code::Exists`](types::Code::Exists) if a bucket with this name exists.
    /// - [`Code::InvalidArgument`](types::Code::InvalidArgument) if the name violates the S3 rules for bucket names.
    /// - [`Code::NotDirectory`](types::Code::NotDirectory) if `place` exists and is not a directory.
    /// - [`Code::NotPermitted`](types::Code::NotPermitted) if the directory exists and belongs to another user.
    pub async fn create_bucket(&self, bucket: &str, place: &Path, mode: u32) -> Result<Attributes, Error> {
        let ownership = Some(wire::ownership(&self.0.0.config.user, mode, None, None));
        let op = v1::CreateBucket { bucket: bucket.to_owned(), place: Some(wire::place(&place.into())), ownership };
        let result = self.0.0.metadata.attributes(Op::CreateBucket(op), Scope::Update).await;
        result.map_err(|fault| Error::new("create bucket", bucket, fault))
    }

    /// Deletes an empty bucket and its directory.
    ///
    /// # Errors
    ///
    /// - [`Code::NoSuchBucket`](types::Code::NoSuchBucket) if the bucket does not exist.
    /// - [`Code::NotEmpty`](types::Code::NotEmpty) if the bucket contains objects.
    pub async fn delete_bucket(&self, bucket: &str) -> Result<(), Error> {
        let op = Op::DeleteBucket(v1::DeleteBucket { bucket: bucket.to_owned() });
        let result = self.0.0.metadata.call(op, Scope::Update).await;
        result.map(|_| ()).map_err(|fault| Error::new("delete bucket", bucket, fault))
    }

    /// Stores a bucket setting of at most 64 KiB, or removes it with `None`. Requires ownership of the bucket.
    pub async fn set_bucket_setting(
        &self,
        bucket: &str,
        setting: BucketSetting,
        value: Option<Vec<u8>>,
    ) -> Result<(), Error> {
        let op = v1::SetBucketSetting { bucket: bucket.to_owned(), kind: setting.kind().into(), value };
        let result = self.0.0.metadata.call(Op::SetBucketSetting(op), Scope::Update).await;
        result.map(|_| ()).map_err(|fault| Error::new("change the settings of bucket", bucket, fault))
    }

    /// Returns the metadata of a bucket.
    ///
    /// # Errors
    ///
    /// - [`Code::NoSuchBucket`](types::Code::NoSuchBucket) if the bucket does not exist.
    pub async fn bucket(&self, bucket: &str) -> Result<Bucket, Error> {
        self.bucket_details(bucket).await.map(|details| details.bucket)
    }

    /// Returns all buckets, regardless of their owner, ordered by name.
    pub async fn buckets(&self) -> Result<Vec<Bucket>, Error> {
        Ok(self.buckets_with_versioning().await?.into_iter().map(|(bucket, _)| bucket).collect())
    }

    /// Returns all buckets, and whether each has versioning.
    pub(crate) async fn buckets_with_versioning(&self) -> Result<Vec<(Bucket, bool)>, Error> {
        let describe = |wire: v1::Bucket| {
            let is_versioned = wire.versioning.is_some();
            Ok((bucket(wire)?, is_versioned))
        };
        let mut buckets: Vec<(Bucket, bool)> = Vec::new();
        loop {
            let after = buckets.last().map(|(last, _)| last.name.clone()).unwrap_or_default();
            let page = self.find_buckets(v1::find_buckets::Kind::After(after)).await;
            let page = page.and_then(|page| page.into_iter().map(describe).collect::<Result<Vec<_>, Fault>>());
            let page = page.map_err(|fault| Error::new("list", "the buckets", fault))?;
            if page.is_empty() {
                return Ok(buckets);
            }
            buckets.extend(page);
        }
    }

    pub(super) async fn find_buckets(&self, kind: v1::find_buckets::Kind) -> Result<Vec<v1::Bucket>, Fault> {
        let op = Op::FindBuckets(v1::FindBuckets { kind: Some(kind) });
        match self.0.0.metadata.call(op, Scope::Read).await?.0 {
            v1::reply::Result::Buckets(page) => Ok(page.buckets),
            other => Err(Metadata::unexpected(&other)),
        }
    }
}

pub(super) fn bucket(wire: v1::Bucket) -> Result<Bucket, Fault> {
    let attributes = wire.attributes.ok_or_else(|| error::protocol_fault("a bucket has no attributes"))?;
    let created = Timestamp::from_nanos(wire.created);
    // Settings of a kind from a newer version are skipped.
    let setting = |setting: v1::BucketSetting| Some((BucketSetting::from_wire(setting.kind())?, setting.value));
    let settings = wire.settings.into_iter().filter_map(setting).collect();
    Ok(Bucket { name: wire.name, created, attributes: wire::attributes(attributes)?, settings })
}
