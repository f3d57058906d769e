//! Opens and reads an object.

use bytes::Bytes;
use proto::v1;
use proto::v1::op::Kind as Op;

use super::{Found, display_name, key};
use crate::boxed;
use crate::client::Client;
use crate::files::reader::FileReader;
use crate::metadata::{Metadata, Scope};
use crate::model::error::{Error, Fault};
use crate::model::{error, wire};

/// An object that is open for reading, created by [`Objects::open`](super::Objects::open).
#[derive(Debug)]
pub struct ObjectReader {
    found: Found,
    file: FileReader,
}

impl ObjectReader {
    pub(super) async fn open(client: Client, bucket: &str, key: &[u8], with_parts: bool) -> Result<Self, Error> {
        let subject = display_name(bucket, key);
        let found = fetch_object(&client, bucket, key, (u64::MAX, with_parts)).await;
        found
            .and_then(|found| Self::new(client, subject.clone(), found))
            .map_err(|fault| Error::new("open", subject, fault))
    }

    pub(super) fn new(client: Client, subject: String, (found, opened): (Found, v1::Opened)) -> Result<Self, Fault> {
        let file = FileReader::from_object(client, subject, found.attributes.clone(), opened)?;
        Ok(Self { found, file })
    }

    /// Returns the metadata that the object had when it was opened.
    pub fn found(&self) -> &Found {
        &self.found
    }

    /// Restricts further reads to the byte range `start..end`. `end` is capped at the length of the object.
    pub fn seek(&mut self, start: u64, end: u64) {
        self.file.limit(end);
        self.file.seek(start);
    }

    /// Returns the next bytes, at most 1 MiB, without copying them, or `None` at the end of the range.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`FileReader::read`].
    pub async fn next_chunk(&mut self) -> Result<Option<Bytes>, Error> {
        self.file.next_chunk().await
    }
}

/// Returns the metadata and the block map of an object. `extent` is the number of bytes to map, and whether to include
/// the part list.
pub(super) async fn fetch_object(
    client: &Client,
    bucket: &str,
    key: &[u8],
    extent: (u64, bool),
) -> Result<(Found, v1::Opened), Fault> {
    decode_object(send_open(client, request(client, bucket, key, extent)).await?)
}

pub(super) fn request(client: &Client, bucket: &str, key: &[u8], (length, with_parts): (u64, bool)) -> v1::OpenKey {
    let bucket = bucket.to_owned();
    let reader = Some(client.0.config.reader());
    v1::OpenKey { bucket, key: key::to_path(key), length, with_parts, reader, ..Default::default() }
}

#[boxed(Sync)]
pub(super) async fn send_open(client: &Client, request: v1::OpenKey) -> Result<v1::Object, Fault> {
    match client.0.metadata.call(Op::OpenKey(request), Scope::Read).await?.0 {
        v1::reply::Result::Object(object) => Ok(*object),
        other => Err(Metadata::unexpected(&other)),
    }
}

pub(super) fn decode_object(object: v1::Object) -> Result<(Found, v1::Opened), Fault> {
    let v1::Object { attributes, etag, as_given, properties, opened, tags, part_list, .. } = object;
    let attributes = attributes.ok_or_else(|| error::protocol_fault("an object has no attributes"))?;
    let attributes = wire::attributes(attributes)?;
    let opened = opened.unwrap_or_default();
    let is_inline = opened.inline.is_some();
    Ok((Found { attributes, etag, as_given, properties, tags, is_inline, part_list }, opened))
}
