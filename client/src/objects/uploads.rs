//! Multipart uploads: parts are stored concurrently and in any order, and are then assembled into an object.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use proto::v1;
use proto::v1::op::Kind as Op;
use types::{InodeId, Reason, Timestamp};

use super::writer::{self, FILE_MODE};
use super::{Condition, ObjectLock, Objects, Source, Stored, Versioned, display_name, key, versions};
use crate::client::Client;
use crate::files::writer::{FileWriter, StoredPart};
use crate::metadata::{Metadata, Scope};
use crate::model::error::{Error, Fault};
use crate::model::named_key::key_name;
use crate::model::options::CreateOptions;
use crate::model::{error, wire};

/// The unique id of a multipart upload.
///
/// It is formatted as 16 hexadecimal digits, which other programs may treat as an opaque string.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UploadId(u64);

impl fmt::Display for UploadId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The error returned when a string is not a valid [`UploadId`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid upload id {0:?}: expected 16 lowercase hexadecimal digits, not all zero")]
pub struct ParseUploadIdError(String);

impl FromStr for UploadId {
    type Err = ParseUploadIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let invalid = || ParseUploadIdError(text.chars().take(32).collect());
        let digits = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
        match u64::from_str_radix(text, 16) {
            Ok(id) if id != 0 && text.len() == 16 && text.bytes().all(digits) => Ok(Self(id)),
            Ok(_) | Err(_) => Err(invalid()),
        }
    }
}

/// The bucket, key and id that identify a multipart upload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UploadName {
    /// The name of the bucket.
    pub bucket: String,
    /// The key of the object being uploaded.
    pub key: Vec<u8>,
    /// The id of the upload.
    pub id: UploadId,
}

impl UploadName {
    fn wire(&self) -> Option<v1::UploadName> {
        Some(v1::UploadName { bucket: self.bucket.clone(), key: key::to_path(&self.key), id: self.id.0 })
    }

    fn display_name(&self) -> String {
        format!("{} (upload {})", display_name(&self.bucket, &self.key), self.id)
    }
}

/// A multipart upload in progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Upload {
    /// The key of the object being uploaded.
    pub key: Vec<u8>,
    /// The id of the upload.
    pub id: UploadId,
    /// The time at which the upload was created.
    pub initiated: Timestamp,
    /// The uid of the user who created the upload.
    pub uid: u32,
    /// The gid of the user who created the upload.
    pub gid: u32,
    /// The opaque properties that were passed to [`Objects::create_upload`].
    pub properties: Vec<u8>,
}

/// A stored part of a multipart upload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Part {
    /// The part number, from 1 to 10,000.
    pub number: u16,
    /// The inode, which distinguishes this part from earlier and later parts with the same number.
    pub inode: InodeId,
    /// The length in bytes.
    pub length: u64,
    /// The time at which the part was stored.
    pub modified: Timestamp,
    /// The etag that was stored with the part.
    pub etag: String,
    /// The opaque properties that were stored with the part.
    pub properties: Vec<u8>,
}

/// A multipart upload and one page of its parts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartPage {
    /// The upload that the parts belong to.
    pub upload: Upload,
    /// The parts, ordered by number.
    pub parts: Vec<Part>,
    /// Whether more parts follow this page.
    pub more: bool,
}

/// The parameters of [`Objects::uploads`]. Empty byte strings are ignored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ListUploads {
    /// The prefix that the keys of listed uploads must start with.
    pub prefix: Vec<u8>,
    /// The delimiter: uploads whose keys contain it after `prefix` are grouped into one common prefix.
    pub delimiter: Vec<u8>,
    /// The cursor: keys up to and including this value are skipped, except as `after_id` specifies.
    pub after: Vec<u8>,
    /// The cursor within the key `after`: if set, uploads to that key with higher ids are listed.
    pub after_id: Option<UploadId>,
    /// The maximum number of items, capped at [`super::MAX_KEYS`].
    pub max: u32,
}

/// One page of a listing of multipart uploads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UploadPage {
    /// The items in byte order of their keys; uploads to the same key are in order of creation.
    pub items: Vec<UploadItem>,
    /// Whether more items follow this page.
    pub more: bool,
}

/// One item of a listing of multipart uploads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UploadItem {
    /// An upload in progress.
    Upload(Upload),
    /// A common prefix that stands for a group of uploads.
    Prefix(Vec<u8>),
}

impl UploadItem {
    /// Returns the key of an upload, or the common prefix.
    fn name(&self) -> &[u8] {
        match self {
            Self::Upload(Upload { key, .. }) | Self::Prefix(key) => key,
        }
    }
}

/// The parts and metadata from which [`Objects::complete_upload`] assembles an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Completion {
    /// The number and inode of each part, in ascending order of numbers.
    pub parts: Vec<(u16, InodeId)>,
    /// The etag of the object.
    pub etag: String,
    /// The opaque properties of the object, as in [`super::PutOptions`].
    pub properties: Vec<u8>,
    /// The extended attributes to set, as pairs of name and value.
    pub attributes: Vec<(Vec<u8>, Vec<u8>)>,
    /// The condition on the current object at the key; `None` overwrites unconditionally.
    pub condition: Option<Condition>,
    /// An opaque description of the parts, at most 1 MiB, that is stored with the object and returned on request.
    pub part_list: Vec<u8>,
}

/// A writer for one part of a multipart upload. Dropping it without [`PartWriter::finish`] discards the part.
#[derive(Debug)]
pub struct PartWriter {
    upload: UploadName,
    number: u16,
    file: FileWriter,
}

impl PartWriter {
    /// Appends `data` to the part, waiting while too much data is in flight.
    pub async fn write(&mut self, data: Bytes) -> Result<(), Error> {
        self.file.write(data).await
    }

    /// Returns the number of bytes written so far.
    pub fn position(&self) -> u64 {
        self.file.position()
    }

    /// Adds the part to its upload at the cluster's durability level, replacing any part with the same number.
    ///
    /// # Errors
    ///
    /// - `Code::NoSuchUpload` if the upload was completed or aborted, or has expired.
    /// - `Code::InvalidArgument` if the part number is out of range.
    /// - The errors of [`FileWriter::write`].
    pub async fn finish(self, etag: String, properties: Vec<u8>) -> Result<StoredPart, Error> {
        let Self { upload, number, file } = self;
        let put = v1::PutPart { upload: upload.wire(), number: number.into(), content: None, etag, properties };
        file.close_as_part(put).await.map_err(|fault| Error::new("put a part of", upload.display_name(), fault))
    }
}

impl Objects {
    /// Starts a multipart upload. The object stays invisible until the upload is completed.
    ///
    /// `properties` are opaque bytes, at most 64 KiB, that are returned with the upload.
    pub async fn create_upload(&self, bucket: &str, key: &[u8], properties: Vec<u8>) -> Result<UploadName, Error> {
        let storage_class = self.client().wire_class();
        let encryption_key = self.client().wire_key();
        let op = v1::CreateUpload {
            bucket: bucket.to_owned(),
            key: key::to_path(key),
            properties,
            storage_class,
            encryption_key,
        };
        let id = match self.client().0.metadata.call(Op::CreateUpload(op), Scope::Update).await {
            Ok((v1::reply::Result::Upload(upload), _)) => Ok(UploadId(upload.id)),
            Ok((other, _)) => Err(Metadata::unexpected(&other)),
            Err(fault) => Err(fault),
        };
        let id = id.map_err(|fault| Error::new("start an upload to", display_name(bucket, key), fault))?;
        Ok(UploadName { bucket: bucket.to_owned(), key: key.to_vec(), id })
    }

    /// Starts writing a part. Part numbers range from 1 to 10,000.
    pub async fn part_writer(&self, upload: &UploadName, number: u16) -> Result<PartWriter, Error> {
        // A part is always stored in blocks, because inline content cannot be concatenated with other parts.
        let options = CreateOptions { mode: FILE_MODE, size_hint: Some(u64::MAX), ..CreateOptions::default() };
        let object =
            v1::ObjectName { bucket: upload.bucket.clone(), key: key::to_path(&upload.key), upload: upload.id.0 };
        let file = FileWriter::unnamed(self.client().clone(), object, upload.display_name(), options).await?;
        Ok(PartWriter { upload: upload.clone(), number, file })
    }

    /// Adds a part that shares a byte range of an existing object without copying it.
    ///
    /// If the upload has another encryption key than the source, the content passes through this client.
    ///
    /// # Errors
    ///
    /// - `Code::StoredOtherwise` if the source is stored inline rather than in blocks.
    /// - `Code::SourceChanged` if the object no longer matches `source`.
    /// - `Code::NoSuchUpload` if the upload does not exist.
    pub async fn share_part(
        &self,
        upload: &UploadName,
        number: u16,
        source: &Source,
        (offset, length): (u64, u64),
        etag: String,
        properties: Vec<u8>,
    ) -> Result<StoredPart, Error> {
        let range = v1::put_part::Range { source: Some(source.wire()), offset, length, replication: 0 };
        let content = Some(v1::put_part::Content::Shared(range));
        let put = v1::PutPart {
            upload: upload.wire(),
            number: number.into(),
            content,
            etag: etag.clone(),
            properties: properties.clone(),
        };
        let stored = match self.client().0.metadata.call(Op::PutPart(put), Scope::Update).await {
            Ok((v1::reply::Result::Part(part), _)) => Ok(StoredPart::from_wire(&part)),
            Ok((other, _)) => Err(Metadata::unexpected(&other)),
            Err(fault) => Err(fault),
        };
        match stored.map_err(|fault| Error::new("copy a part of", upload.display_name(), fault)) {
            Err(error) if error.reason() == Some(Reason::KeyMismatch) => {}
            stored => return stored,
        }
        let mut reader = self.open_source(source).await?;
        reader.seek(offset, offset.saturating_add(length));
        let mut writer = self.part_writer(upload, number).await?;
        while let Some(chunk) = reader.next_chunk().await? {
            writer.write(chunk).await?;
        }
        if writer.position() != length {
            let fault = Fault::refused(types::Code::InvalidArgument, "the range exceeds the source");
            return Err(Error::new("copy a part of", upload.display_name(), fault));
        }
        writer.finish(etag, properties).await
    }

    /// Assembles the listed parts into the object at the upload's key and discards all other parts.
    ///
    /// Repeating the call returns the same result as long as the object is unchanged.
    ///
    /// # Errors
    ///
    /// - `Code::NoSuchUpload` if the upload does not exist.
    /// - `Code::NoSuchPart` if a listed part does not exist or was replaced.
    /// - `Code::InvalidArgument` if the list of parts is empty or not in ascending order.
    /// - `Code::PreconditionFailed` or `Code::NotFound` if the [`Condition`] does not hold.
    pub async fn complete_upload(&self, upload: &UploadName, completion: Completion) -> Result<Stored, Error> {
        self.complete_version(upload, completion, ObjectLock::default()).await.map(|stored| stored.value)
    }

    /// Completes an upload like [`Self::complete_upload`], with a lock, and returns the new version.
    pub async fn complete_version(
        &self,
        upload: &UploadName,
        completion: Completion,
        lock: ObjectLock,
    ) -> Result<Versioned<Stored>, Error> {
        self.complete(upload, completion, lock, None).await
    }

    /// Completes an upload like [`Self::complete_upload`], as the copy of a version in another store. Requires the owner of the bucket.
    pub async fn complete_copy(
        &self,
        upload: &UploadName,
        completion: Completion,
        origin: super::ObjectOrigin,
    ) -> Result<Versioned<Stored>, Error> {
        self.complete(upload, completion, ObjectLock::default(), Some(origin.wire)).await
    }

    async fn complete(
        &self,
        upload: &UploadName,
        completion: Completion,
        lock: ObjectLock,
        origin: Option<v1::ObjectOrigin>,
    ) -> Result<Versioned<Stored>, Error> {
        let client = self.client();
        let Completion { parts, etag, properties, attributes, condition, part_list } = completion;
        let part = |(number, inode): (u16, InodeId)| v1::PartName { number: number.into(), inode: inode.get() };
        let op = v1::CompleteUpload {
            upload: upload.wire(),
            parts: parts.into_iter().map(part).collect(),
            ownership: Some(wire::ownership(&client.0.config.user, FILE_MODE, None, None)),
            layout: None,
            etag,
            properties,
            attributes: attributes.into_iter().map(|(name, value)| v1::Attribute { name, value }).collect(),
            condition: condition.map(Condition::into_wire),
            part_list,
            lock: versions::wire_lock(lock),
            origin,
        };
        let stored = writer::send_store(client, Op::CompleteUpload(op), lock).await;
        stored.map_err(|fault| Error::new("complete", upload.display_name(), fault))
    }

    /// Aborts a multipart upload and discards its parts.
    pub async fn abort_upload(&self, upload: &UploadName) -> Result<(), Error> {
        let op = Op::AbortUpload(v1::AbortUpload { upload: upload.wire() });
        let result = self.client().0.metadata.call(op, Scope::Update).await;
        result.map(drop).map_err(|fault| Error::new("abort", upload.display_name(), fault))
    }

    /// Returns an upload and up to `max` of its parts with numbers above `after`.
    ///
    /// `max` is capped at [`super::MAX_KEYS`].
    pub async fn parts(&self, upload: &UploadName, after: u16, max: u32) -> Result<PartPage, Error> {
        self.parts_with_key(upload, after, max).await.map(|(page, _)| page)
    }

    /// Returns a page like [`Self::parts`], and the name of the upload's encryption key, if it has one.
    pub async fn parts_with_key(
        &self,
        upload: &UploadName,
        after: u16,
        max: u32,
    ) -> Result<(PartPage, Option<String>), Error> {
        let query = v1::PartQuery { upload: upload.wire(), after: after.into(), max };
        let found = find(self.client(), v1::find_uploads::Kind::Parts(query)).await.and_then(|found| {
            let upload = found.upload.ok_or_else(|| error::protocol_fault("the reply lacks the requested upload"))?;
            let parts = found.parts.into_iter().map(part).collect::<Result<_, _>>()?;
            let encryption_key = key_name(&upload.encryption_key);
            Ok((PartPage { upload: self::upload(upload), parts, more: found.more }, encryption_key))
        });
        found.map_err(|fault| Error::new("list the parts of", upload.display_name(), fault))
    }

    /// Returns one page of the multipart uploads of a bucket.
    ///
    /// If the uploads have large properties, a page may be short even though more follow.
    pub async fn uploads(&self, bucket: &str, list: ListUploads) -> Result<UploadPage, Error> {
        let ListUploads { prefix, delimiter, after, after_id, max } = list;
        let after_id = after_id.map_or(0, |id| id.0);
        let path_prefix = key::to_path(&prefix);
        let after = key::to_path(&after);
        let query = v1::UploadQuery { bucket: bucket.to_owned(), prefix: path_prefix, delimiter, after, after_id, max };
        let found = find(self.client(), v1::find_uploads::Kind::Uploads(query)).await.and_then(|found| {
            let mut items = found.items.into_iter().map(item).collect::<Result<Vec<_>, _>>()?;
            // The path of `a//b` begins with `a/.`, and the key does not. Such paths are the last ones.
            let matching = items.iter().take_while(|item| item.name().starts_with(&prefix)).count();
            let more = found.more && matching == items.len();
            items.truncate(matching);
            Ok(UploadPage { items, more })
        });
        found.map_err(|fault| Error::new("list the uploads of", bucket, fault))
    }
}

async fn find(client: &Client, kind: v1::find_uploads::Kind) -> Result<v1::FoundUploads, Fault> {
    match client.0.metadata.call(Op::FindUploads(v1::FindUploads { kind: Some(kind) }), Scope::Read).await?.0 {
        v1::reply::Result::FoundUploads(found) => Ok(found),
        other => Err(Metadata::unexpected(&other)),
    }
}

fn upload(wire: v1::Upload) -> Upload {
    let v1::Upload { id, initiated, key, uid, gid, properties, .. } = wire;
    Upload {
        key: key::from_path(&key),
        id: UploadId(id),
        initiated: Timestamp::from_nanos(initiated),
        uid,
        gid,
        properties,
    }
}

fn item(wire: v1::UploadItem) -> Result<UploadItem, Fault> {
    use v1::upload_item::Kind;
    match wire.kind.ok_or_else(|| error::protocol_fault("a listed upload is empty"))? {
        Kind::Upload(found) => Ok(UploadItem::Upload(upload(found))),
        Kind::Prefix(prefix) => Ok(UploadItem::Prefix(key::from_path(&prefix))),
    }
}

fn part(wire: v1::Part) -> Result<Part, Fault> {
    let v1::Part { number, inode, length, modified, etag, properties } = wire;
    let number = u16::try_from(number).map_err(|_| error::protocol_fault("a part number is out of range"))?;
    let inode = InodeId::new(inode);
    let modified = Timestamp::from_nanos(modified);
    Ok(Part { number, inode, length, modified, etag, properties })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upload_id_round_trips_and_rejects_malformed_text() {
        let id = UploadId(0xabc);
        assert_eq!(id.to_string(), "0000000000000abc");
        assert_eq!(id.to_string().parse(), Ok(id));
        for text in ["", "0", "0000000000000000", "000000000000ABC1", "+000000000000abc", "0000000000000abcd", "x"] {
            assert!(text.parse::<UploadId>().is_err(), "{text}");
        }
    }
}
