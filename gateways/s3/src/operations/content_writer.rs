//! Writes the content of an object or a part: digests the plaintext, and encrypts it under a customer key.

use bytes::Bytes;
use client::objects::{ObjectWriter, PartWriter, PutOptions, customer_key_attributes};
use s3s::{S3Error, S3Result};
use types::Timestamp;

use crate::protocol::digest::{BodyDigests, DigestSelection, Digester};
use crate::protocol::parts::PartMetadata;
use crate::protocol::properties::{Checksum, Properties};
use crate::protocol::sse::customer_key::random_salt;
use crate::protocol::sse::object::ObjectEncryption;
use crate::protocol::sse::record::{CustomerKeyRecord, CustomerSegment, SegmentEncryptor};
use crate::protocol::stored::StoredMetadata as _;
use crate::protocol::{etag, failure};

/// The destination of content: an object or a part.
pub(super) trait BodySink: Send {
    fn write(&mut self, data: Bytes) -> impl Future<Output = Result<(), client::Error>> + Send;
}

impl BodySink for ObjectWriter {
    async fn write(&mut self, data: Bytes) -> Result<(), client::Error> {
        Self::write(self, data).await
    }
}

impl BodySink for PartWriter {
    async fn write(&mut self, data: Bytes) -> Result<(), client::Error> {
        Self::write(self, data).await
    }
}

/// Passes plaintext to a sink. Nothing is visible until the sink is finished (invariant 2).
pub(super) struct ContentWriter<'a, S> {
    sink: S,
    length: u64,
    digester: Digester,
    encryption: &'a ObjectEncryption,
    encryptor: Option<SegmentEncryptor>,
}

/// Content that is written, but not yet visible.
pub(super) struct WrittenContent<'a, S> {
    pub(super) sink: S,
    pub(super) length: u64,
    pub(super) digests: BodyDigests,
    encryption: &'a ObjectEncryption,
    segment: Option<CustomerSegment>,
}

/// A stored part, as responses report it.
pub(super) struct UploadedPart {
    pub(super) etag: String,
    pub(super) checksum: Option<Checksum>,
    pub(super) modified: Timestamp,
}

impl<'a, S: BodySink> ContentWriter<'a, S> {
    pub(super) fn new(sink: S, selection: DigestSelection, encryption: &'a ObjectEncryption) -> S3Result<Self> {
        let encryptor = encryption.customer_key.as_ref().map(SegmentEncryptor::new).transpose()?;
        Ok(Self { sink, length: 0, digester: Digester::new(selection), encryption, encryptor })
    }

    pub(super) async fn write(&mut self, mut chunk: Bytes) -> S3Result<()> {
        self.length += chunk.len() as u64;
        self.digester.update(chunk.clone()).await.map_err(S3Error::internal_error)?;
        if let Some(encryptor) = &mut self.encryptor {
            chunk = encryptor.encrypt(chunk);
        }
        self.sink.write(chunk).await.map_err(failure::to_s3)
    }

    pub(super) async fn finish(self) -> S3Result<WrittenContent<'a, S>> {
        let Self { sink, length, digester, encryption, encryptor } = self;
        let digests = digester.finish().await.map_err(S3Error::internal_error)?;
        let segment = encryptor.map(|encryptor| encryptor.finish(&digests.checksum));
        Ok(WrittenContent { sink, length, digests, encryption, segment })
    }
}

impl<S> WrittenContent<'_, S> {
    /// Returns the MD5 if it may be stored. It is also computed to verify `Content-MD5`.
    fn public_md5(&self) -> Option<[u8; 16]> {
        self.digests.md5.filter(|_| !self.encryption.hides_md5())
    }
}

impl WrittenContent<'_, ObjectWriter> {
    /// Adds the etag, the properties with the checksum, and the record of a customer key to the options of an object.
    pub(super) fn describe(&self, properties: Properties, mut options: PutOptions) -> S3Result<PutOptions> {
        options.etag = Some(etag::of_object(self.public_md5(), self.length)?);
        let checksum = Some(self.digests.checksum.clone());
        options.properties = self.encryption.encode_properties(Properties { checksum, ..properties });
        if let Some((key, segment)) = self.encryption.customer_key.as_ref().zip(self.segment.clone()) {
            let record = CustomerKeyRecord::new(key.verifier(random_salt()?), vec![segment]);
            options.attributes.extend(customer_key_attributes(&record.to_bytes()));
        }
        Ok(options)
    }
}

impl WrittenContent<'_, PartWriter> {
    /// Adds the part to its upload.
    pub(super) async fn store(self) -> S3Result<UploadedPart> {
        let etag = etag::of_part(self.public_md5())?;
        let checksum = Some(self.digests.checksum);
        let metadata =
            PartMetadata { checksum: checksum.clone().filter(|_| self.segment.is_none()), segment: self.segment };
        let part = self.sink.finish(etag.clone(), metadata.to_bytes()).await.map_err(failure::to_s3)?;
        Ok(UploadedPart { etag, checksum, modified: part.modified })
    }
}
