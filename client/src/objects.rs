//! The object API: objects in buckets are stored atomically, read by range and listed in key order.
//!
//! Objects and files are the same: an object is a file below its bucket's directory, and vice versa. In keys such as
//! `a//b` or `a/../b`, the components that are not valid names (empty, `.` and `..`) map to directories named `.\xFF`,
//! `..\xFF` and `...\xFF`.

mod access_keys;
mod attribute;
mod buckets;
mod condition;
mod copy;
mod delivery;
mod encryption;
#[doc(hidden)]
pub mod fuzzing;
mod listing;
mod moved_file;
mod notifications;
mod origin;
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
#[cfg(doc)]
use types::Code;
use types::{InodeId, Reason, object_key as key};

use crate::client::Client;
use crate::metadata::Scope;
use crate::model::attributes::Attributes;
use crate::model::config::User;
use crate::model::error::Error;
use crate::model::wire;

pub use crate::files::writer::StoredPart;
pub use crate::model::notification::{
    DeliveryProgress, Notification, NotificationPage, NotificationTarget, SubscriptionStatus,
};
pub use access_keys::{AccessKey, AccessKeyDetails, NewAccessKey};
pub use buckets::{Bucket, BucketSetting};
pub use condition::Condition;
pub use encryption::{CUSTOMER_KEY_MARK, customer_key_attributes};
pub use listing::{ClassifiedKeyPage, KeyItem, KeyPage, ListKeys};
pub(crate) use notifications::DELIVERY_LEVEL;
pub use origin::{ImportState, ObjectOrigin};
pub use properties::{Algorithm, Checksum, Properties};
pub use reader::ObjectReader;
pub use sparse::SparseObjectWriter;
pub use types::versioning::{DefaultRetention, ObjectLock, Retention, RetentionMode, RetentionPeriod, Versioning};
pub use types::{lifecycle, notification};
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
    /// Whether the content is unchanged since the etag and properties were stored.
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

impl Client {
    /// Returns a client that shares this connection and acts on behalf of another user.
    ///
    /// This requires a client of uid 0, or a key that may act for that user; see [`Client::acts_for`]. The cluster
    /// refuses the operations of a disabled user with [`Code::Denied`](types::Code::Denied).
    #[must_use]
    pub fn as_user(&self, user: User) -> Self {
        self.acting_for(user)
    }

    /// Returns a client like [`Self::as_user`] that keeps working if the user is disabled, provided that this client has uid 0.
    ///
    /// It is for work that needs the rights of an owner who has not requested it, such as serving a public bucket.
    #[must_use]
    pub fn as_proxy_of(&self, owner: User) -> Self {
        self.with_principal(v1::Principal { is_proxy: true, ..wire::principal(&owner) }, owner)
    }

    /// Returns the object API.
    pub fn objects(&self) -> Objects {
        Objects(self.clone())
    }
}

impl Objects {
    /// Returns an object API with the same rights, whose requests count for the share and the usage of another uid.
    ///
    /// It is for a gateway that serves one user with the rights of another. The cluster ignores it unless the client has uid 0.
    #[must_use]
    pub fn requested_by(&self, uid: u32) -> Self {
        let state = &self.0.0;
        Self(self.0.with_parts(state.metadata.requested_by(uid, &state.config.user), state.config.clone()))
    }

    /// Returns an object API that gives a storage class to every new object; see [`Client::with_storage_class`].
    pub async fn with_storage_class(&self, class: &str) -> Result<Self, Error> {
        self.0.with_storage_class(class).await.map(Self)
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
            let stored = writer::send_store(&self.0, Op::Publish(publish), ObjectLock::default()).await;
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
        let options = crate::model::options::CreateOptions { mode: writer::FILE_MODE, size_hint, ..Default::default() };
        ObjectWriter::create(self.0.clone(), bucket, key, options).await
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
        self.look_up(bucket, key, false).await.map(|found| found.value)
    }

    /// Returns the metadata of an object like [`Self::head`], including [`Found::part_list`].
    pub async fn head_with_parts(&self, bucket: &str, key: &[u8]) -> Result<Found, Error> {
        self.look_up(bucket, key, true).await.map(|found| found.value)
    }

    async fn look_up(&self, bucket: &str, key: &[u8], with_parts: bool) -> Result<Versioned<Found>, Error> {
        let object = reader::send_open(&self.0, reader::request(&self.0, bucket, key, (0, with_parts))).await;
        let found = object.and_then(|object| {
            let details = Versioned::describing(object.attributes.as_ref(), None);
            Ok(details.with_value(reader::decode_object(object)?.0))
        });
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
    /// A move into a directory with another encryption key is not atomic. It is a [copy](Self::duplicate) followed by a
    /// deletion, so a failure may leave both objects.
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
        let RenameConditions { from: from_condition, to: to_condition } = conditions.clone();
        let op = v1::RenameKey {
            bucket: bucket.to_owned(),
            from: key::to_path(from),
            to: key::to_path(to),
            from_condition: from_condition.map(Condition::into_wire),
            to_condition: to_condition.map(Condition::into_wire),
        };
        let result = self.0.0.metadata.call(Op::RenameKey(op), Scope::Update).await;
        match result.map(drop).map_err(|fault| Error::new("rename", display_name(bucket, from), fault)) {
            Err(error) if error.reason() == Some(Reason::KeyMismatch) => {
                self.move_by_copy(bucket, from, to, &conditions).await
            }
            renamed => renamed,
        }
    }
}

fn display_name(bucket: &str, key: &[u8]) -> String {
    format!("{bucket}/{}", String::from_utf8_lossy(key))
}
