//! The source of `CopyObject` and `UploadPartCopy`.

use bytes::Bytes;
use client::objects::Source;
use s3s::dto::CopySource;
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::Code;

use super::content_reader::ReadableObject;
use super::content_writer::{BodySink, ContentWriter, WrittenContent};
use super::lookup::RequestedObject;
use crate::auth::access::S3Caller;
use crate::protocol::condition::{PreconditionResult, ReadPreconditions};
use crate::protocol::digest::{BodyDigests, DigestSelection};
use crate::protocol::failure::{self, not_implemented};
use crate::protocol::properties::{Algorithm, Checksum, Properties};
use crate::protocol::sse::customer_key::CustomerKey;
use crate::protocol::sse::object::ObjectEncryption;

/// The maximum number of attempts to copy a source that changes concurrently.
pub(super) const MAX_ATTEMPTS: usize = 8;

/// The `x-amz-copy-source-*` headers of a request.
pub(super) struct RequestedSource<'a> {
    pub(super) name: RequestedObject<'a>,
    pub(super) preconditions: ReadPreconditions<'a>,
    pub(super) customer_key: Option<CustomerKey>,
}

/// Parses the [`RequestedSource`] of an input. The input types have the same fields but no common trait.
macro_rules! requested_source {
    ($input:expr) => {
        $crate::operations::copy_source::RequestedSource {
            name: $crate::operations::copy_source::parse_name(&$input.copy_source)?,
            preconditions: $crate::protocol::condition::ReadPreconditions {
                if_match: $input.copy_source_if_match.as_ref(),
                if_none_match: $input.copy_source_if_none_match.as_ref(),
                if_modified_since: $input.copy_source_if_modified_since.as_ref(),
                if_unmodified_since: $input.copy_source_if_unmodified_since.as_ref(),
            },
            customer_key: $crate::protocol::sse::customer_key::CustomerKey::parse(
                $input.copy_source_sse_customer_algorithm.as_deref(),
                $input.copy_source_sse_customer_key.as_deref(),
                $input.copy_source_sse_customer_key_md5.as_deref(),
            )?,
        }
    };
}
pub(super) use requested_source;

pub(super) fn parse_name(source: &CopySource) -> S3Result<RequestedObject<'_>> {
    let CopySource::Bucket { bucket, key, version_id } = source else {
        return Err(not_implemented("a copy from an access point"));
    };
    RequestedObject::new(bucket, key, version_id.as_deref())
}

pub(super) fn changed_too_often() -> S3Error {
    S3Error::with_message(S3ErrorCode::OperationAborted, "the source kept changing during the copy")
}

/// The object that was chosen as the source of a copy.
pub(super) struct ResolvedSource<'a> {
    pub(super) reader: &'a S3Caller,
    pub(super) name: RequestedObject<'a>,
    pub(super) object: ReadableObject,
}

impl<'a> RequestedSource<'a> {
    /// Looks up the source, and checks its customer key and the preconditions.
    pub(super) async fn find(&self, reader: &'a S3Caller) -> S3Result<ResolvedSource<'a>> {
        let object = ReadableObject::head(reader, self.name, self.customer_key.as_ref(), false).await;
        let object = object.map_err(|error| match error.code() {
            S3ErrorCode::MethodNotAllowed => {
                S3Error::with_message(S3ErrorCode::InvalidRequest, "the source of a copy cannot be a delete marker")
            }
            _ => reader.hide_missing_key(error),
        })?;
        let mtime_secs = i64::try_from(object.found.attributes.mtime.nanos() / 1_000_000_000).unwrap_or(i64::MAX);
        match self.preconditions.evaluate(&object.found.etag, mtime_secs) {
            PreconditionResult::Passed => Ok(ResolvedSource { reader, name: self.name, object }),
            PreconditionResult::Failed | PreconditionResult::NotModified => {
                Err(S3Error::new(S3ErrorCode::PreconditionFailed))
            }
        }
    }
}

/// A sink for content that is only digested.
struct DiscardingSink;

impl BodySink for DiscardingSink {
    async fn write(&mut self, _: Bytes) -> Result<(), client::Error> {
        Ok(())
    }
}

impl ResolvedSource<'_> {
    pub(super) fn length(&self) -> u64 {
        self.object.found.attributes.length.get()
    }

    /// Returns the reference with which the cluster shares exactly this content.
    pub(super) fn reference(&self) -> Source {
        let found = &self.object.found;
        let key = self.name.key.as_bytes().to_vec();
        Source { bucket: self.name.bucket.to_owned(), key, inode: found.attributes.inode, etag: found.etag.clone() }
    }

    /// Returns the stored checksum, unless the content has changed since the upload.
    pub(super) fn checksum(&self) -> Option<Checksum> {
        Properties::decode(&self.object.found.properties).checksum.filter(|_| self.object.found.as_given)
    }

    /// Passes a range of the plaintext to a writer. Returns `None` if the source has changed.
    pub(super) async fn stream<'e, S: BodySink>(
        &self,
        (start, end): (u64, u64),
        mut writer: ContentWriter<'e, S>,
    ) -> S3Result<Option<WrittenContent<'e, S>>> {
        if start < end {
            let content = self.object.reopen(self.reader, self.name).await;
            let Some(mut content) = content.map_err(|error| self.reader.hide_missing_key(error))? else {
                return Ok(None);
            };
            content.seek(start, end);
            loop {
                match content.next_chunk().await {
                    Ok(Some(chunk)) => writer.write(chunk).await?,
                    Ok(None) => break,
                    Err(error) if error.code() == Code::SourceChanged => return Ok(None),
                    Err(error) => return Err(failure::to_s3(error)),
                }
            }
        }
        writer.finish().await.map(Some)
    }

    /// Computes the MD5 and a checksum of a range. Returns `None` if the source has changed.
    pub(super) async fn digest(&self, range: (u64, u64), algorithm: Algorithm) -> S3Result<Option<BodyDigests>> {
        let plaintext = ObjectEncryption::default();
        let writer = ContentWriter::new(DiscardingSink, DigestSelection { algorithm, md5: true }, &plaintext)?;
        Ok(self.stream(range, writer).await?.map(|content| content.digests))
    }
}
