//! The versions of objects, object lock, and lifecycle rules.

use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use types::lifecycle::{self, LifecycleRule};
use types::versioning::{ObjectLock, Retention, Versioning};
use types::{ByteSize, Code, Timestamp, VersionId};

use super::{Bucket, Condition, Found, ListKeys, MAX_KEYS, ObjectReader, Objects, Stored, display_name, key, reader};
use crate::boxed;
use crate::metadata::{Metadata, Scope};
use crate::model::error::{Error, Fault, protocol_fault};
use crate::model::named_key::key_name;
use crate::model::storage_class::class_name;

/// One version of an object, or a delete marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ObjectVersion {
    /// The id, which may be [`VersionId::NULL`].
    pub id: VersionId,
    /// Whether it is a delete marker.
    pub is_delete_marker: bool,
    /// Whether it is the newest version of its key.
    pub is_latest: bool,
    /// Its retention and legal hold. Listings do not return them.
    pub lock: ObjectLock,
    /// The time of the last modification, or of the creation of a marker.
    pub modified: Timestamp,
    /// The uid of the owner.
    pub uid: u32,
}

/// A value and the version that it belongs to.
#[derive(Debug)]
#[non_exhaustive]
pub struct Versioned<T> {
    /// The result of the operation.
    pub value: T,
    /// The version, or `None` in a bucket that has never had versioning.
    pub version: Option<ObjectVersion>,
    /// The storage class of an object that was opened or looked up, if it names one. Writes do not report it.
    pub storage_class: Option<String>,
    /// The name of the object's encryption key, if it has one.
    pub encryption_key: Option<String>,
    /// Whether the S3 gateway has encrypted the content with a customer key. Writes do not report it.
    pub has_customer_key: bool,
}

impl Versioned<()> {
    pub(super) fn describing(attributes: Option<&v1::Attributes>, version: Option<ObjectVersion>) -> Self {
        Self {
            value: (),
            version,
            storage_class: attributes.and_then(|attributes| class_name(&attributes.storage_class)),
            encryption_key: attributes.and_then(|attributes| key_name(&attributes.encryption_key)),
            has_customer_key: attributes.is_some_and(|attributes| attributes.has_customer_key),
        }
    }
}

impl<T> Versioned<T> {
    /// Replaces the value, and keeps the description of the object.
    pub fn with_value<U>(self, value: U) -> Versioned<U> {
        let Self { value: _, version, storage_class, encryption_key, has_customer_key } = self;
        Versioned { value, version, storage_class, encryption_key, has_customer_key }
    }
}

/// A bucket with its versioning and lifecycle rules.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct BucketDetails {
    /// The bucket.
    pub bucket: Bucket,
    /// The versioning state, if it was ever configured.
    pub versioning: Option<Versioning>,
    /// The lifecycle rules. Only the owner and the superuser get them.
    pub lifecycle: Vec<LifecycleRule>,
}

/// One item of a [`VersionPage`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct VersionItem {
    /// The key, or a common prefix.
    pub key: Vec<u8>,
    /// The version, or `None` for a common prefix.
    pub version: Option<ObjectVersion>,
    /// The length of the content.
    pub length: ByteSize,
    /// The etag of the content; empty for markers and prefixes.
    pub etag: String,
    /// The storage class of the content, if it names one.
    pub storage_class: Option<String>,
}

/// One page of the result of [`Objects::list_versions`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct VersionPage {
    /// The items in the order of their keys, and the versions of a key newest first.
    pub items: Vec<VersionItem>,
    /// Whether more items may follow the last one.
    pub more: bool,
}

impl Objects {
    /// Returns a bucket with its versioning state and lifecycle rules.
    pub async fn bucket_details(&self, bucket: &str) -> Result<BucketDetails, Error> {
        let details = async {
            let found = self.find_buckets(v1::find_buckets::Kind::Name(bucket.to_owned())).await?;
            let wire =
                found.into_iter().next().ok_or_else(|| protocol_fault("the reply lacks the requested bucket"))?;
            let versioning = wire.versioning.map(Versioning::try_from).transpose()?;
            let rules = Some(&wire.lifecycle).filter(|rules| !rules.is_empty()).map(|rules| lifecycle::decode(rules));
            let lifecycle = rules.transpose().map_err(|error| protocol_fault(error.to_string()))?.unwrap_or_default();
            Ok(BucketDetails { bucket: super::buckets::bucket(wire)?, versioning, lifecycle })
        };
        details.await.map_err(|fault| Error::new("look up bucket", bucket, fault))
    }

    /// Enables or suspends the versioning of a bucket, or configures its object lock. Requires its owner.
    ///
    /// Versions are immutable for every interface. Enabling versioning in a bucket with object lock changes nothing.
    ///
    /// # Errors
    ///
    /// - [`Code::PreconditionFailed`] to suspend a bucket with object lock, or to add object lock while versioning is not enabled.
    /// - [`Code::NotSupported`] below cluster level 3.
    pub async fn set_versioning(&self, bucket: &str, versioning: Versioning) -> Result<(), Error> {
        let op =
            Op::SetVersioning(v1::SetVersioning { bucket: bucket.to_owned(), versioning: Some(versioning.into()) });
        self.update(op).await.map_err(|fault| Error::new("set the versioning of", bucket, fault))
    }

    /// Replaces the lifecycle rules of a bucket. Requires its owner, with whose rights the rules remove objects.
    pub async fn set_lifecycle(&self, bucket: &str, rules: &[LifecycleRule]) -> Result<(), Error> {
        let op = Op::SetLifecycle(v1::SetLifecycle { bucket: bucket.to_owned(), rules: lifecycle::encode(rules) });
        self.update(op).await.map_err(|fault| Error::new("set the lifecycle rules of", bucket, fault))
    }

    /// Opens a version of an object, or the latest one, like [`Self::open`]. The value is `None` for a delete marker.
    ///
    /// A noncurrent version is available only to its owner and to the owner of the bucket. `with_parts` is as in [`Self::open_with_parts`].
    pub async fn open_version(
        &self,
        bucket: &str,
        key: &[u8],
        version: Option<VersionId>,
        with_parts: bool,
    ) -> Result<Versioned<Option<ObjectReader>>, Error> {
        let opened = async {
            let mut fetched = self.fetch_version(bucket, key, version, (u64::MAX, with_parts)).await?;
            let reader =
                fetched.value.take().map(|found| ObjectReader::new(self.0.clone(), display_name(bucket, key), found));
            Ok(fetched.with_value(reader.transpose()?))
        };
        opened.await.map_err(|fault| Error::new("open", display_name(bucket, key), fault))
    }

    /// Describes a version of an object like [`Self::open_version`], without opening it.
    pub async fn head_version(
        &self,
        bucket: &str,
        key: &[u8],
        version: Option<VersionId>,
        with_parts: bool,
    ) -> Result<Versioned<Option<Found>>, Error> {
        let found = self.fetch_version(bucket, key, version, (0, with_parts)).await;
        let found = found.map(|mut fetched| {
            let found = fetched.value.take().map(|(found, _)| found);
            fetched.with_value(found)
        });
        found.map_err(|fault| Error::new("look up", display_name(bucket, key), fault))
    }

    async fn fetch_version(
        &self,
        bucket: &str,
        key: &[u8],
        requested: Option<VersionId>,
        extent: (u64, bool),
    ) -> Result<Versioned<Option<(Found, v1::Opened)>>, Fault> {
        let op = v1::OpenKey {
            with_version: true,
            version: requested.map(VersionId::get),
            ..reader::request(&self.0, bucket, key, extent)
        };
        let object = reader::send_open(&self.0, op).await?;
        let version = object.version.map(read_version).transpose()?;
        // An older namenode ignores the version, and returns the current object.
        if version.is_none() && requested.is_some_and(|requested| requested != VersionId::NULL) {
            return Err(Fault::refused(Code::NotFound, "no such version"));
        }
        let is_marker = version.is_some_and(|version| version.is_delete_marker);
        let details = Versioned::describing(object.attributes.as_ref(), version);
        Ok(details.with_value((!is_marker).then(|| reader::decode_object(object)).transpose()?))
    }

    /// Deletes an object like [`Self::delete`], and returns the delete marker that a bucket with versioning gets instead.
    pub async fn delete_current(
        &self,
        bucket: &str,
        key: &[u8],
        condition: Option<Condition>,
    ) -> Result<Option<ObjectVersion>, Error> {
        let op = v1::DeleteKey {
            bucket: bucket.to_owned(),
            key: key::to_path(key),
            condition: condition.map(Condition::into_wire),
            origin: None,
        };
        self.remove(Op::DeleteKey(op)).await.map_err(|fault| Error::new("delete", display_name(bucket, key), fault))
    }

    /// Deletes one version or delete marker permanently, and returns it. Returns `None` if there is no such version.
    ///
    /// # Errors
    ///
    /// - [`Code::NotPermitted`] if the version is locked. With `bypass_governance`, the bucket's owner overrides a retention in that mode.
    /// - [`Code::IsDirectory`] or [`Code::NotDirectory`] if the next version cannot return to its path.
    pub async fn delete_version(
        &self,
        (bucket, key): (&str, &[u8]),
        version: VersionId,
        condition: Option<Condition>,
        bypass_governance: bool,
    ) -> Result<Option<ObjectVersion>, Error> {
        let name = bucket.to_owned();
        let condition = condition.map(Condition::into_wire);
        let op = v1::DeleteVersion {
            bucket: name,
            key: key::to_path(key),
            version: version.get(),
            condition,
            bypass_governance,
        };
        self.remove(Op::DeleteVersion(op))
            .await
            .map_err(|fault| Error::new("delete a version of", display_name(bucket, key), fault))
    }

    pub(super) async fn remove(&self, op: Op) -> Result<Option<ObjectVersion>, Fault> {
        match self.0.0.metadata.call(op, Scope::Update).await?.0 {
            Reply::Object(object) => object.version.map(read_version).transpose(),
            _ => Ok(None),
        }
    }

    /// Sets or removes the retention of a version, or of the current one. Requires the owner of a bucket with object lock.
    ///
    /// # Errors
    ///
    /// - [`Code::NotPermitted`] if it would weaken a retention in force, unless that is in governance mode and is bypassed.
    /// - [`Code::InvalidArgument`] if the retention does not end in the future.
    /// - [`Code::NoAttribute`] if the version is a delete marker.
    pub async fn set_retention(
        &self,
        object: (&str, &[u8]),
        version: Option<VersionId>,
        retention: Option<Retention>,
        bypass_governance: bool,
    ) -> Result<(), Error> {
        let change = v1::set_object_lock::RetentionChange { retention: retention.map(Into::into), bypass_governance };
        self.set_lock(object, version, v1::set_object_lock::Change::Retention(change)).await
    }

    /// Places or lifts a legal hold on a version, or on the current one. Requires the owner of a bucket with object lock.
    pub async fn set_legal_hold(
        &self,
        object: (&str, &[u8]),
        version: Option<VersionId>,
        is_on: bool,
    ) -> Result<(), Error> {
        self.set_lock(object, version, v1::set_object_lock::Change::LegalHold(is_on)).await
    }

    async fn set_lock(
        &self,
        (bucket, key): (&str, &[u8]),
        version: Option<VersionId>,
        change: v1::set_object_lock::Change,
    ) -> Result<(), Error> {
        let op = v1::SetObjectLock {
            bucket: bucket.to_owned(),
            key: key::to_path(key),
            version: version.map(VersionId::get),
            change: Some(change),
        };
        self.update(Op::SetObjectLock(op)).await.map_err(|fault| Error::new("lock", display_name(bucket, key), fault))
    }

    async fn update(&self, op: Op) -> Result<(), Fault> {
        self.0.0.metadata.call(op, Scope::Update).await.map(drop)
    }

    /// Returns one page of the versions and delete markers of a bucket. With versioning it requires the owner of the bucket.
    ///
    /// To continue, pass the key of the last item as [`ListKeys::after`] and its version as `after_version`.
    pub async fn list_versions(
        &self,
        bucket: &str,
        list: ListKeys,
        after_version: Option<VersionId>,
    ) -> Result<VersionPage, Error> {
        self.collect_versions(bucket, list, after_version)
            .await
            .map_err(|fault| Error::new("list the versions in", bucket, fault))
    }

    #[boxed(Sync)]
    async fn collect_versions(
        &self,
        bucket: &str,
        list: ListKeys,
        after_version: Option<VersionId>,
    ) -> Result<VersionPage, Fault> {
        let prefix = key::to_path(&list.prefix);
        let max = list.max.min(MAX_KEYS);
        let mut items = Vec::new();
        let mut after = key::to_path(&list.after);
        let mut after_version = after_version.map(VersionId::get);
        loop {
            let bucket = bucket.to_owned();
            let prefix = prefix.clone();
            let delimiter = list.delimiter.clone();
            let keys = Some(v1::ListKeys { bucket, prefix, delimiter, after, max: max - items.len() as u32 });
            let page = match self
                .0
                .0
                .metadata
                .call(Op::ListVersions(v1::ListVersions { keys, after_version }), Scope::Read)
                .await?
                .0
            {
                Reply::VersionPage(page) => page,
                other => return Err(Metadata::unexpected(&other)),
            };
            for wire in page.items {
                let key = key::from_path(&wire.key);
                let version = wire.version.map(read_version).transpose()?;
                // The path of `a//b` begins with `a/.`, and the key does not.
                if key.starts_with(&list.prefix) {
                    let length = ByteSize::new(wire.length);
                    let storage_class = class_name(&wire.storage_class);
                    items.push(VersionItem { key, version, length, etag: wire.etag, storage_class });
                }
            }
            match page.resume {
                Some(resume) if items.len() < max as usize => (after, after_version) = (resume, page.resume_version),
                resume => return Ok(VersionPage { items, more: resume.is_some() }),
            }
        }
    }
}

fn read_version(wire: v1::ObjectVersion) -> Result<ObjectVersion, Fault> {
    Ok(ObjectVersion {
        id: VersionId::new(wire.id),
        is_delete_marker: wire.is_marker,
        is_latest: wire.is_latest,
        lock: wire.lock.map(ObjectLock::try_from).transpose()?.unwrap_or_default(),
        modified: Timestamp::from_signed_nanos(wire.modified),
        uid: wire.uid,
    })
}

/// Returns the result of a write. Fails if a lock was requested and an older namenode has ignored it.
pub(super) fn write_result(
    value: Stored,
    encryption_key: Option<String>,
    version: Option<v1::ObjectVersion>,
    lock: ObjectLock,
) -> Result<Versioned<Stored>, Fault> {
    if version.is_none() && lock != ObjectLock::default() {
        let message = "the object was stored without its lock, which this cluster does not support".to_owned();
        return Err(Fault::refused(Code::NotSupported, message));
    }
    Ok(Versioned {
        value,
        version: version.map(read_version).transpose()?,
        storage_class: None,
        encryption_key,
        has_customer_key: false,
    })
}

pub(super) fn wire_lock(lock: ObjectLock) -> Option<v1::ObjectLock> {
    (lock != ObjectLock::default()).then(|| lock.into())
}
