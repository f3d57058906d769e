//! Reads the plaintext of an object: verifies the customer key of the request, and decrypts checksums and content.

use bytes::Bytes;
use client::objects::{Found, ObjectReader, ObjectVersion, Versioned};
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::Code;

use super::encryption;
use super::lookup::RequestedObject;
use crate::auth::access::S3Caller;
use crate::protocol::failure;
use crate::protocol::parts::PartList;
use crate::protocol::properties::Properties;
use crate::protocol::sse::customer_key::{self, CustomerKey};
use crate::protocol::sse::managed::ManagedEncryption;
use crate::protocol::sse::object::ObjectEncryption;
use crate::protocol::sse::record::{CustomerKeyRecord, SegmentDecryptor};
use crate::protocol::stored::StoredMetadata as _;

/// The maximum number of attempts to read the record of an object that is replaced concurrently.
const MAX_ATTEMPTS: usize = 8;

/// An object for which the request has the right customer key, or needs none.
pub(super) struct ReadableObject {
    /// The metadata, with decrypted checksums.
    pub(super) found: Found,
    pub(super) version: Option<ObjectVersion>,
    pub(super) class: Option<String>,
    pub(super) encryption: ObjectEncryption,
    decryptor: Option<SegmentDecryptor>,
}

/// A reader of the plaintext of an object.
pub(super) struct ContentReader {
    reader: ObjectReader,
    decryptor: Option<SegmentDecryptor>,
    position: u64,
}

impl ContentReader {
    /// Restricts further reads to the range `start..end`.
    pub(super) fn seek(&mut self, start: u64, end: u64) {
        self.reader.seek(start, end);
        self.position = start;
    }

    pub(super) async fn next_chunk(&mut self) -> Result<Option<Bytes>, client::Error> {
        let Some(mut chunk) = self.reader.next_chunk().await? else { return Ok(None) };
        if let Some(decryptor) = &self.decryptor {
            chunk = decryptor.decrypt(self.position, chunk);
        }
        self.position += chunk.len() as u64;
        Ok(Some(chunk))
    }
}

impl ReadableObject {
    pub(super) async fn head(
        caller: &S3Caller,
        name: RequestedObject<'_>,
        key: Option<&CustomerKey>,
        with_parts: bool,
    ) -> S3Result<Self> {
        for _ in 0..MAX_ATTEMPTS {
            let (found, details) = name.head_with_details(caller, with_parts).await?;
            if let Some(object) = Self::new(caller, name.bucket, details.with_value(found), key).await? {
                return Ok(object);
            }
        }
        Err(replaced_too_often())
    }

    pub(super) async fn open(
        caller: &S3Caller,
        name: RequestedObject<'_>,
        key: Option<&CustomerKey>,
        with_parts: bool,
    ) -> S3Result<(Self, ContentReader)> {
        for _ in 0..MAX_ATTEMPTS {
            let (reader, details) = name.open(caller, key.is_some(), with_parts).await?;
            let found = details.with_value(reader.found().clone());
            if let Some(mut object) = Self::new(caller, name.bucket, found, key).await? {
                let decryptor = object.decryptor.take();
                return Ok((object, ContentReader { reader, decryptor, position: 0 }));
            }
        }
        Err(replaced_too_often())
    }

    /// Opens the content after [`Self::head`]. Returns `None` if the object has changed since.
    pub(super) async fn reopen(&self, caller: &S3Caller, name: RequestedObject<'_>) -> S3Result<Option<ContentReader>> {
        let (reader, _) = name.open(caller, self.decryptor.is_some(), false).await?;
        let current = reader.found();
        let is_same = current.attributes.inode == self.found.attributes.inode && current.etag == self.found.etag;
        Ok(is_same.then(|| ContentReader { reader, decryptor: self.decryptor.clone(), position: 0 }))
    }

    /// Returns `None` if the object was replaced before its record was read.
    async fn new(
        caller: &S3Caller,
        bucket: &str,
        object: Versioned<Found>,
        key: Option<&CustomerKey>,
    ) -> S3Result<Option<Self>> {
        let Versioned { value: mut found, version, storage_class: class, encryption_key, has_customer_key, .. } =
            object;
        if !has_customer_key {
            // Clients send their key for directory markers too, which have no content to encrypt.
            customer_key::verify(key.filter(|_| !found.attributes.is_directory()), None)?;
            let form = encryption_key.as_ref().and_then(|_| ManagedEncryption::after_properties(&found.properties));
            let encryption = encryption::describe(caller, bucket, encryption_key, form).await?;
            return Ok(Some(Self { found, version, class, encryption, decryptor: None }));
        }
        let key = key.ok_or_else(failure::customer_key_required)?;
        let record = match caller.objects.customer_key_record(found.attributes.inode).await {
            Ok(bytes) => CustomerKeyRecord::from_bytes(&bytes),
            Err(error) if error.code() == Code::SourceChanged => return Ok(None),
            Err(error) => return Err(failure::to_s3(error)),
        };
        let record =
            record.filter(|record| record.length() == Some(found.attributes.length.get())).ok_or_else(|| {
                let message =
                    "The object cannot be decrypted: its attribute user.s3.sse-c does not describe its content.";
                S3Error::with_message(S3ErrorCode::InvalidObjectState, message)
            })?;
        customer_key::verify(Some(key), Some(&record.verifier))?;
        add_checksums(&mut found, &record, key)?;
        let encryption = ObjectEncryption { customer_key: Some(key.clone()), ..ObjectEncryption::default() };
        Ok(Some(Self { found, version, class, encryption, decryptor: Some(SegmentDecryptor::new(key, &record)) }))
    }
}

/// Puts the decrypted checksums where an object without a customer key has them.
fn add_checksums(found: &mut Found, record: &CustomerKeyRecord, key: &CustomerKey) -> S3Result<()> {
    found.properties = Properties { checksum: record.checksum(key), ..Properties::decode(&found.properties) }.encode();
    if !found.part_list.is_empty() {
        let checksums = record.segments.iter().map(|segment| segment.checksum(key));
        found.part_list = PartList::new(PartList::from_bytes(&found.part_list)?.lengths, checksums).to_bytes();
    }
    Ok(())
}

fn replaced_too_often() -> S3Error {
    S3Error::with_message(S3ErrorCode::ServiceUnavailable, "the object kept being replaced while it was opened")
}
