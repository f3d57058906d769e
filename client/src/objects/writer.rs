//! Writes an object as an unnamed file, and then publishes it at its key together with its metadata.

use bytes::Bytes;
use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::publish::Content;

use super::{Condition, ObjectLock, ObjectOrigin, PutOptions, Stored, Versioned, display_name, key, versions};
use crate::client::Client;
use crate::files::writer::{ClosedFile, FileWriter};
use crate::metadata::{Metadata, Scope};
use crate::model::error::{Error, Fault, protocol_fault};
use crate::model::named_key::key_name;
use crate::model::options::CreateOptions;
use crate::model::wire;

pub(super) const FILE_MODE: u32 = 0o644;
pub(super) const DIRECTORY_MODE: u32 = 0o755;

/// A writer for an object. Dropping it without [`ObjectWriter::finish`] discards the data.
#[derive(Debug)]
pub struct ObjectWriter {
    bucket: String,
    key: Vec<u8>,
    file: FileWriter,
}

impl ObjectWriter {
    pub(super) async fn create(
        client: Client,
        bucket: &str,
        key: &[u8],
        options: CreateOptions,
    ) -> Result<Self, Error> {
        let object = v1::ObjectName { bucket: bucket.to_owned(), key: key::to_path(key), upload: 0 };
        let file = FileWriter::unnamed(client, object, display_name(bucket, key), options).await?;
        Ok(Self { bucket: bucket.to_owned(), key: key.to_vec(), file })
    }

    /// Appends `data` to the object, waiting while too much data is in flight.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Objects::put`](super::Objects::put), except for a failed condition.
    pub async fn write(&mut self, data: Bytes) -> Result<(), Error> {
        self.file.write(data).await
    }

    /// Returns the number of bytes written so far.
    pub fn position(&self) -> u64 {
        self.file.position()
    }

    /// Publishes the object at its key, at the cluster's durability level.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Objects::put`](super::Objects::put).
    pub async fn finish(self, options: PutOptions) -> Result<Stored, Error> {
        self.finish_version(options, ObjectLock::default()).await.map(|stored| stored.value)
    }

    /// Stores the object like [`Self::finish`], with a lock, and returns the new version.
    ///
    /// # Errors
    ///
    /// Also returns `Code::InvalidArgument` if the bucket has no object lock, or the retention does not end in the future.
    pub async fn finish_version(self, options: PutOptions, lock: ObjectLock) -> Result<Versioned<Stored>, Error> {
        self.publish(options, lock, None).await
    }

    /// Stores the object like [`Self::finish`], as the copy of a version in another store. Requires the owner of the bucket.
    pub async fn finish_copy(self, options: PutOptions, origin: ObjectOrigin) -> Result<Versioned<Stored>, Error> {
        self.publish(options, ObjectLock::default(), Some(origin.wire)).await
    }

    async fn publish(
        self,
        options: PutOptions,
        lock: ObjectLock,
        origin: Option<v1::ObjectOrigin>,
    ) -> Result<Versioned<Stored>, Error> {
        let Self { bucket, key, file } = self;
        let publish = v1::Publish { lock: versions::wire_lock(lock), origin, ..publish(&bucket, &key, None, options) };
        let stored = match file.close_as(publish).await {
            Ok(ClosedFile::Object { attributes, etag, version, encryption_key }) => {
                versions::write_result(Stored { attributes, etag }, encryption_key, version, lock)
            }
            Ok(ClosedFile::File(_) | ClosedFile::Part(_)) => {
                Err(protocol_fault("the reply to storing an object describes a file or a part"))
            }
            Err(fault) => Err(fault),
        };
        stored.map_err(|fault| Error::new("put", display_name(&bucket, &key), fault))
    }

    /// Discards the object.
    pub async fn abort(self) -> Result<(), Error> {
        self.file.abort().await
    }
}

pub(super) fn publish(bucket: &str, key: &[u8], content: Option<Content>, options: PutOptions) -> v1::Publish {
    let PutOptions { etag, properties, attributes, condition } = options;
    v1::Publish {
        bucket: bucket.to_owned(),
        key: key::to_path(key),
        content,
        etag,
        properties,
        attributes: attributes.into_iter().map(|(name, value)| v1::Attribute { name, value }).collect(),
        condition: condition.map(Condition::into_wire),
        lock: None,
        origin: None,
    }
}

/// Sends an operation that stores an object, and decodes the reply.
pub(super) async fn send_store(client: &Client, op: Op, lock: ObjectLock) -> Result<Versioned<Stored>, Fault> {
    object(client.0.metadata.call(op, Scope::Update).await?.0, lock)
}

pub(super) fn object(reply: v1::reply::Result, lock: ObjectLock) -> Result<Versioned<Stored>, Fault> {
    let v1::reply::Result::Object(object) = reply else { return Err(Metadata::unexpected(&reply)) };
    let v1::Object { attributes, etag, version, .. } = *object;
    let encryption_key = attributes.as_ref().and_then(|attributes| key_name(&attributes.encryption_key));
    let attributes =
        wire::attributes(attributes.ok_or_else(|| protocol_fault("the stored object has no attributes"))?)?;
    versions::write_result(Stored { attributes, etag }, encryption_key, version, lock)
}
