//! The object API: objects in buckets are stored atomically, read by range and listed in key order.
//!
//! Objects and files are the same: an object is a file below its bucket's directory, and vice versa. In keys such as
//! `a//b` or `a/../b`, the components that are not valid names (empty, `.` and `..`) map to directories named `.\xFF`,
//! `..\xFF` and `...\xFF`.

mod attribute;
mod condition;
#[doc(hidden)]
pub mod fuzzing;
mod listing;
mod properties;
mod reader;
mod recovery;
mod sparse;
mod tags;
mod uploads;
mod versions;
mod writer;

use bytes::Bytes;
use proto::v1;
use proto::v1::op::Kind as Op;
use types::{Code, InodeId, Path, Timestamp, object_key as key};

use crate::client::Client;
use crate::metadata::{Metadata, Scope};
use crate::model::attributes::Attributes;
use crate::model::config::User;
use crate::model::error::{Error, Fault};
use crate::model::{error, wire};

pub use crate::files::writer::StoredPart;
pub use condition::Condition;
pub use listing::{ClassifiedKeyPage, KeyItem, KeyPage, ListKeys};
pub use properties::{Algorithm, Checksum, Properties};
pub use reader::ObjectReader;
pub use sparse::SparseObjectWriter;
pub use types::lifecycle;
pub use types::versioning::{DefaultRetention, ObjectLock, Retention, RetentionMode, RetentionPeriod, Versioning};
pub use uploads::{
    Completion, ListUploads, ParseUploadIdError, Part, PartPage, PartWriter, Upload, UploadId, UploadItem, UploadName,
    UploadPage,
};
pub use versions::{BucketDetails, ObjectVersion, VersionItem, VersionPage, Versioned};
pub use writer::ObjectWriter;

/// The maximum number of keys in one page of a listing.
pub const MAX_KEYS: u32 = 1000;
/// The name of the extended attribute that holds an object's tags, encoded as a query string.
///
/// It may be set through [`PutOptions::attributes`].
pub const TAGS: &[u8] = b"user.s3.tags";
/// The maximum number of retries if an object is replaced during an operation.
const MAX_ATTEMPTS: usize = 8;

/// The object API of a cluster, created by [`Client::objects`].
///
/// Operations run on behalf of the client's user. Besides the codes listed for each method, they can fail with the
/// general errors described for [`Client`].
#[derive(Debug, Clone)]
pub struct Objects(Client);

/// The preconditions of [`Objects::rename`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RenameConditions {
    /// The condition on the source key.
    pub from: Option<Condition>,
    /// The condition on the destination key.
    pub to: Option<Condition>,
}

/// The metadata to store with an object, and the precondition for storing it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PutOptions {
    /// The etag; if `None`, one is derived from the inode.
    pub etag: Option<String>,
    /// Opaque bytes that are returned with the object, at most 64 KiB. See [`Properties::encode`].
    pub properties: Vec<u8>,
    /// The extended attributes to set, as pairs of name and value.
    pub attributes: Vec<(Vec<u8>, Vec<u8>)>,
    /// The condition on the current object at the key; `None` overwrites unconditionally.
    pub condition: Option<Condition>,
}

/// The result of storing an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stored {
    /// The attributes of the new object.
    pub attributes: Attributes,
    /// The etag of the new object.
    pub etag: String,
}

/// The metadata of an existing object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found {
    /// The attributes of the object's inode.
    pub attributes: Attributes,
    /// The current etag.
    pub etag: String,
    /// Whether the content is still the one that the etag and properties were stored with.
    ///
    /// It is `false` if another interface has changed the content since.
    pub as_given: bool,
    /// The bytes stored as [`PutOptions::properties`].
    pub properties: Vec<u8>,
    /// The value of the attribute `user.s3.tags`; empty if it is not set.
    pub tags: Vec<u8>,
    /// Whether the content is stored inline rather than in blocks.
    pub is_inline: bool,
    /// The bytes stored as [`Completion::part_list`], if requested; empty if the object was not uploaded in parts.
    pub part_list: Vec<u8>,
}

impl Found {
    /// Returns the source and the options for a copy that has the etag, the properties and the tags of this object.
    fn into_copy(self, bucket: &str, key: &[u8]) -> (Source, PutOptions) {
        let source = Source {
            bucket: bucket.to_owned(),
            key: key.to_vec(),
            inode: self.attributes.inode,
            etag: self.etag.clone(),
        };
        let attributes = if self.tags.is_empty() { Vec::new() } else { vec![(TAGS.to_vec(), self.tags)] };
        // The etag and the checksum do not describe a content that another interface has written.
        let mut properties = Properties::decode(&self.properties);
        properties.checksum = properties.checksum.filter(|_| self.as_given);
        let etag = self.as_given.then_some(self.etag);
        (source, PutOptions { etag, properties: properties.encode(), attributes, condition: None })
    }
}

/// The source of a copy, identified by the version that the caller has seen.
///
/// If the key holds a different object by the time of the copy, the copy fails with [`Code::SourceChanged`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    /// The name of the source bucket.
    pub bucket: String,
    /// The key of the source object.
    pub key: Vec<u8>,
    /// The expected inode of the source object.
    pub inode: InodeId,
    /// The expected etag of the source object.
    pub etag: String,
}

impl Source {
    fn wire(&self) -> v1::Source {
        let Self { bucket, key, inode, etag } = self.clone();
        v1::Source { bucket, key: key::to_path(&key), inode: inode.get(), etag, snapshot: None }
    }
}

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
    fn of(kind: v1::BucketSettingKind) -> Option<Self> {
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

/// An access key with its encrypted secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccessKey {
    /// The identifier of the key.
    pub id: String,
    /// The principal on whose behalf signed requests run.
    ///
    /// For a key that follows a named user, this is that user's current principal.
    pub user: User,
    /// The name of the user that the key follows, if any.
    pub name: Option<String>,
    /// Whether the key is unusable because its user is disabled.
    pub disabled: bool,
    /// The encrypted secret, as it is stored.
    pub sealed: Vec<u8>,
    /// The time at which the key was created.
    pub created: Timestamp,
}

impl Client {
    /// Returns a client that shares this connection and acts on behalf of another user.
    ///
    /// This requires a client of uid 0, or a key that may act for that user; see [`Client::acts_for`].
    #[must_use]
    pub fn as_user(&self, user: User) -> Self {
        self.acting_for(user)
    }

    /// Returns the object API.
    pub fn objects(&self) -> Objects {
        Objects(self.clone())
    }
}

impl Objects {
    /// Returns an object API that gives a storage class to every new object; see [`Client::with_storage_class`].
    pub async fn with_storage_class(&self, class: &str) -> Result<Self, Error> {
        self.0.with_storage_class(class).await.map(Self)
    }

    /// Creates a bucket backed by the directory at `place`, creating the directory if it does not exist.
    ///
    /// # Errors
    ///
    /// - [`Code::Exists`] if a bucket with this name exists.
    /// - [`Code::InvalidArgument`] if the name violates the S3 rules for bucket names.
    /// - [`Code::NotDirectory`] if `place` exists and is not a directory.
    /// - [`Code::NotPermitted`] if the directory exists and belongs to another user.
    pub async fn create_bucket(&self, bucket: &str, place: &Path, mode: u32) -> Result<Attributes, Error> {
        let ownership = Some(wire::ownership(&self.0.0.config.user, mode, None, None));
        let op = v1::CreateBucket { bucket: bucket.to_owned(), place: Some(wire::place(&place.into())), ownership };
        let created = self.0.0.metadata.attributes(Op::CreateBucket(op), Scope::Update).await;
        created.map_err(|fault| Error::new("create bucket", bucket, fault))
    }

    /// Deletes an empty bucket and its directory.
    ///
    /// # Errors
    ///
    /// - [`Code::NoSuchBucket`] if the bucket does not exist.
    /// - [`Code::NotEmpty`] if the bucket contains objects.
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
    /// - [`Code::NoSuchBucket`] if the bucket does not exist.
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
        let mut all: Vec<(Bucket, bool)> = Vec::new();
        loop {
            let after = all.last().map(|(last, _)| last.name.clone()).unwrap_or_default();
            let page = self.find_buckets(v1::find_buckets::Kind::After(after)).await;
            let page = page.and_then(|page| page.into_iter().map(describe).collect::<Result<Vec<_>, Fault>>());
            let page = page.map_err(|fault| Error::new("list", "the buckets", fault))?;
            if page.is_empty() {
                return Ok(all);
            }
            all.extend(page);
        }
    }

    async fn find_buckets(&self, kind: v1::find_buckets::Kind) -> Result<Vec<v1::Bucket>, Fault> {
        let op = Op::FindBuckets(v1::FindBuckets { kind: Some(kind) });
        match self.0.0.metadata.call(op, Scope::Read).await?.0 {
            v1::reply::Result::Buckets(found) => Ok(found.buckets),
            other => Err(Metadata::unexpected(&other)),
        }
    }

    /// Atomically stores an object, replacing an existing one unless the condition forbids it.
    ///
    /// A key that ends with a slash denotes a directory and must have no content.
    ///
    /// # Errors
    ///
    /// - [`Code::NoSuchBucket`] if the bucket does not exist.
    /// - [`Code::PreconditionFailed`] or [`Code::NotFound`] if the [`Condition`] does not hold.
    /// - [`Code::NameTooLong`] if the key exceeds 1024 bytes, or [`Code::InvalidArgument`] if it is otherwise invalid.
    /// - [`Code::NotDirectory`] or [`Code::IsDirectory`] if the key conflicts with an existing file or directory.
    /// - [`Code::Denied`] if the user lacks write permission.
    /// - [`Code::QuotaExceeded`] or [`Code::NoDatanodes`] if there is no space for the object.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: &client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// use client::Bytes;
    /// use client::objects::{Condition, PutOptions};
    ///
    /// let options = PutOptions { condition: Some(Condition::Absent), ..PutOptions::default() };
    /// let stored = client.objects().put("reports", b"today", Bytes::from("all is well"), options).await?;
    /// println!("etag {}", stored.etag);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn put(&self, bucket: &str, key: &[u8], content: Bytes, options: PutOptions) -> Result<Stored, Error> {
        if key.ends_with(b"/") && content.is_empty() {
            let ownership = wire::ownership(&self.0.0.config.user, writer::DIRECTORY_MODE, None, None);
            let publish = writer::publish(bucket, key, Some(v1::publish::Content::Directory(ownership)), options);
            let stored = writer::stored(&self.0, Op::Publish(publish), ObjectLock::default()).await;
            return stored
                .map(|stored| stored.value)
                .map_err(|fault| Error::new("put", display_name(bucket, key), fault));
        }
        let mut writer = self.writer(bucket, key, Some(content.len() as u64)).await?;
        writer.write(content).await?;
        writer.finish(options).await
    }

    /// Starts writing an object, which stays invisible until [`ObjectWriter::finish`].
    ///
    /// `size_hint` is the expected length in bytes, if known.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`Self::put`]. They may instead come from a later write or from `finish`.
    pub async fn writer(&self, bucket: &str, key: &[u8], size_hint: Option<u64>) -> Result<ObjectWriter, Error> {
        ObjectWriter::create(self.0.clone(), bucket, key, size_hint).await
    }

    /// Atomically stores a copy of an object that shares the blocks of the source.
    ///
    /// The metadata of the source is not copied, except for its part list.
    ///
    /// # Errors
    ///
    /// Returns [`Code::SourceChanged`] if the source no longer matches `from`, and otherwise the same errors as
    /// [`Self::put`].
    pub async fn copy(&self, from: &Source, bucket: &str, key: &[u8], options: PutOptions) -> Result<Stored, Error> {
        self.copy_version(from, (bucket, key), options, ObjectLock::default()).await.map(|stored| stored.value)
    }

    /// Copies an object like [`Self::copy`], with a lock, and returns the new version. The source may be a noncurrent version.
    pub async fn copy_version(
        &self,
        from: &Source,
        (bucket, key): (&str, &[u8]),
        options: PutOptions,
        lock: ObjectLock,
    ) -> Result<Versioned<Stored>, Error> {
        let ownership = Some(wire::ownership(&self.0.0.config.user, writer::FILE_MODE, None, None));
        let layout = Some(v1::Layout { storage_class: self.0.wire_class(), ..v1::Layout::default() });
        let copy = v1::CopyOf { source: Some(from.wire()), ownership, layout };
        let publish = writer::publish(bucket, key, Some(v1::publish::Content::Copied(copy)), options);
        let stored =
            writer::stored(&self.0, Op::Publish(v1::Publish { lock: versions::wire_lock(lock), ..publish }), lock)
                .await;
        stored.map_err(|fault| Error::new("copy to", display_name(bucket, key), fault))
    }

    /// Atomically stores a copy of an object together with its etag, properties and tags.
    ///
    /// The etag and the checksum are not copied if another interface has changed the content of the source.
    pub async fn duplicate(
        &self,
        (from_bucket, from): (&str, &[u8]),
        (bucket, key): (&str, &[u8]),
        condition: Option<Condition>,
    ) -> Result<Stored, Error> {
        let mut attempts = 0;
        loop {
            let found = self.head(from_bucket, from).await?;
            let (source, options) = found.into_copy(from_bucket, from);
            let options = PutOptions { condition: condition.clone(), ..options };
            match self.copy(&source, bucket, key, options).await {
                Err(error) if error.code() == Code::SourceChanged && attempts < MAX_ATTEMPTS => attempts += 1,
                stored => return stored,
            }
        }
    }

    fn client(&self) -> &Client {
        &self.0
    }

    /// Opens an object for reading.
    ///
    /// The reader returns the content as of this call, even if the object is replaced in the meantime.
    ///
    /// # Errors
    ///
    /// - [`Code::NoSuchBucket`] if the bucket does not exist.
    /// - [`Code::NotFound`] if the key does not exist.
    /// - [`Code::Denied`] if the user lacks read permission.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: &client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut reader = client.objects().open("reports", b"today").await?;
    /// // Read at most the first 1024 bytes.
    /// reader.seek(0, 1024);
    /// let mut content = Vec::new();
    /// while let Some(chunk) = reader.next_chunk().await? {
    ///     content.extend_from_slice(&chunk);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn open(&self, bucket: &str, key: &[u8]) -> Result<ObjectReader, Error> {
        ObjectReader::open(self.0.clone(), bucket, key, false).await
    }

    /// Opens an object like [`Self::open`], and also fetches [`Found::part_list`].
    pub async fn open_with_parts(&self, bucket: &str, key: &[u8]) -> Result<ObjectReader, Error> {
        ObjectReader::open(self.0.clone(), bucket, key, true).await
    }

    /// Returns the metadata of an object.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::open`].
    pub async fn head(&self, bucket: &str, key: &[u8]) -> Result<Found, Error> {
        self.look_up(bucket, key, false).await
    }

    /// Returns the metadata of an object like [`Self::head`], including [`Found::part_list`].
    pub async fn head_with_parts(&self, bucket: &str, key: &[u8]) -> Result<Found, Error> {
        self.look_up(bucket, key, true).await
    }

    async fn look_up(&self, bucket: &str, key: &[u8], with_parts: bool) -> Result<Found, Error> {
        let found = reader::fetch_object(&self.0, bucket, key, (0, with_parts)).await.map(|(found, _)| found);
        found.map_err(|fault| Error::new("look up", display_name(bucket, key), fault))
    }

    /// Deletes an object. A missing key is not an error unless the condition requires an object.
    ///
    /// # Errors
    ///
    /// - [`Code::NoSuchBucket`] if the bucket does not exist.
    /// - [`Code::PreconditionFailed`] or [`Code::NotFound`] if the [`Condition`] does not hold.
    /// - [`Code::Denied`] if the user lacks write permission on the parent directory.
    pub async fn delete(&self, bucket: &str, key: &[u8], condition: Option<Condition>) -> Result<(), Error> {
        self.delete_current(bucket, key, condition).await.map(drop)
    }

    /// Atomically moves an object and its metadata to another key of its bucket, replacing any object there.
    ///
    /// # Errors
    ///
    /// - [`Code::NoSuchBucket`] if the bucket does not exist.
    /// - [`Code::NotFound`] if the source does not exist.
    /// - [`Code::PreconditionFailed`] or [`Code::NotFound`] if a [`Condition`] does not hold.
    /// - [`Code::IsDirectory`] if a key denotes a directory.
    pub async fn rename(
        &self,
        bucket: &str,
        from: &[u8],
        to: &[u8],
        conditions: RenameConditions,
    ) -> Result<(), Error> {
        let RenameConditions { from: from_condition, to: to_condition } = conditions;
        let op = v1::RenameKey {
            bucket: bucket.to_owned(),
            from: key::to_path(from),
            to: key::to_path(to),
            from_condition: from_condition.map(Condition::into_wire),
            to_condition: to_condition.map(Condition::into_wire),
        };
        let result = self.0.0.metadata.call(Op::RenameKey(op), Scope::Update).await;
        result.map(|_| ()).map_err(|fault| Error::new("rename", display_name(bucket, from), fault))
    }

    /// Stores an access key for a fixed principal, with the encrypted secret `sealed`. Requires the superuser.
    pub async fn put_access_key(&self, id: &str, user: &User, sealed: Vec<u8>) -> Result<(), Error> {
        let principal = Some(wire::principal(user));
        self.put_key(v1::AccessKey { id: id.to_owned(), principal, sealed, ..Default::default() }).await
    }

    /// Stores an access key that follows the named user. Requires the superuser.
    pub async fn put_access_key_of(&self, id: &str, name: &str, sealed: Vec<u8>) -> Result<(), Error> {
        let id = id.to_owned();
        let user = name.to_owned();
        self.put_key(v1::AccessKey { id, user, sealed, ..Default::default() }).await
    }

    async fn put_key(&self, key: v1::AccessKey) -> Result<(), Error> {
        let id = key.id.clone();
        let put = Op::PutAccessKey(v1::PutAccessKey { key: Some(key) });
        let result = self.0.0.metadata.call(put, Scope::Update).await;
        result.map(|_| ()).map_err(|fault| Error::new("store access key", id, fault))
    }

    /// Removes an access key. Requires the superuser.
    pub async fn remove_access_key(&self, id: &str) -> Result<(), Error> {
        let op = Op::RemoveAccessKey(v1::RemoveAccessKey { id: id.to_owned() });
        let result = self.0.0.metadata.call(op, Scope::Update).await;
        result.map(|_| ()).map_err(|fault| Error::new("remove access key", id, fault))
    }

    /// Returns an access key by its id.
    ///
    /// # Errors
    ///
    /// - [`Code::NotFound`] if the key does not exist.
    pub async fn access_key(&self, id: &str) -> Result<AccessKey, Error> {
        let found = self.find_access_keys(v1::find_access_keys::Kind::Id(id.to_owned())).await.and_then(|found| {
            found.into_iter().next().ok_or_else(|| error::protocol_fault("the reply lacks the requested access key"))
        });
        found.map_err(|fault| Error::new("look up access key", id, fault))
    }

    /// Returns all access keys, ordered by id.
    pub async fn access_keys(&self) -> Result<Vec<AccessKey>, Error> {
        let mut all: Vec<AccessKey> = Vec::new();
        loop {
            let after = all.last().map(|last| last.id.clone()).unwrap_or_default();
            let page = self.find_access_keys(v1::find_access_keys::Kind::After(after)).await;
            let page = page.map_err(|fault| Error::new("list", "the access keys", fault))?;
            if page.is_empty() {
                return Ok(all);
            }
            all.extend(page);
        }
    }

    async fn find_access_keys(&self, kind: v1::find_access_keys::Kind) -> Result<Vec<AccessKey>, Fault> {
        let op = Op::FindAccessKeys(v1::FindAccessKeys { kind: Some(kind) });
        match self.0.0.metadata.call(op, Scope::Read).await?.0 {
            v1::reply::Result::AccessKeys(found) => found.keys.into_iter().map(access_key).collect(),
            other => Err(Metadata::unexpected(&other)),
        }
    }
}

fn bucket(wire: v1::Bucket) -> Result<Bucket, Fault> {
    let attributes = wire.attributes.ok_or_else(|| error::protocol_fault("a bucket has no attributes"))?;
    let created = Timestamp::from_nanos(wire.created);
    // Settings of a kind from a newer version are skipped.
    let setting = |setting: v1::BucketSetting| Some((BucketSetting::of(setting.kind())?, setting.value));
    let settings = wire.settings.into_iter().filter_map(setting).collect();
    Ok(Bucket { name: wire.name, created, attributes: wire::attributes(attributes)?, settings })
}

fn access_key(wire: v1::AccessKey) -> Result<AccessKey, Fault> {
    let v1::Principal { uid, gid, groups, .. } =
        wire.principal.ok_or_else(|| error::protocol_fault("an access key has no principal"))?;
    let created = Timestamp::from_nanos(wire.created);
    let name = Some(wire.user).filter(|name| !name.is_empty());
    let user = User { uid, gid, groups };
    Ok(AccessKey { id: wire.id, user, name, disabled: wire.disabled, sealed: wire.sealed, created })
}

fn display_name(bucket: &str, key: &[u8]) -> String {
    format!("{bucket}/{}", String::from_utf8_lossy(key))
}
