//! The `CopyObject` operation.
//!
//! A copy shares the blocks of its source. If source and destination are authorized as different users or differ in
//! their encryption, the data is streamed through the gateway instead.

use bytes::Bytes;
use client::Kind;
use client::objects::{Found, ObjectLock, ObjectVersion, ObjectWriter, PutOptions, Stored, TAGS};
use s3s::dto::{
    CopyObjectInput, CopyObjectOutput, CopyObjectResult, ETag, MetadataDirective, StorageClass, TaggingDirective,
};
use s3s::{S3Error, S3ErrorCode, S3Result};
use types::Code;

use super::complete::checksum_type;
use super::content_writer::{ContentWriter, WrittenContent};
use super::copy_source::{MAX_ATTEMPTS, ResolvedSource, changed_too_often, requested_source};
use super::unsupported::{acl_of, properties_of, refuse_redirect};
use super::{encryption, lifecycle, lock, put, storage_class, upload};
use crate::auth::access::{S3Caller, SourceReader};
use crate::protocol::digest::DigestSelection;
use crate::protocol::dto::timestamp;
use crate::protocol::failure::{self, invalid};
use crate::protocol::lock::lock_of;
use crate::protocol::properties::{Algorithm, Checksum, Properties, set_checksum};
use crate::protocol::sse::object::{ObjectEncryption, set_encryption};
use crate::protocol::sse::request::encryption_of;
use crate::protocol::{condition, etag, key, version};

/// The object that a copy creates.
struct CopyDestination<'a> {
    caller: &'a S3Caller,
    bucket: &'a str,
    key: &'a str,
    lock: ObjectLock,
    encryption: &'a ObjectEncryption,
    /// The requested checksum algorithm.
    algorithm: Option<Algorithm>,
}

/// A stored copy with its version and checksum, or `None` if the source has changed.
type CopiedObject = Option<(Stored, Option<ObjectVersion>, Option<Checksum>)>;

/// Returns the principal that was authorized to read the source.
pub(crate) fn reader(extensions: &http::Extensions) -> S3Result<&S3Caller> {
    let source_reader = extensions.get().map(|SourceReader(reader)| reader);
    source_reader.ok_or_else(|| S3Error::new(S3ErrorCode::InternalError))
}

pub(crate) async fn object(caller: &S3Caller, reader: &S3Caller, input: CopyObjectInput) -> S3Result<CopyObjectOutput> {
    let bucket = input.bucket.as_str();
    let key = input.key.as_str();
    key::check(key)?;
    refuse_redirect(input.website_redirect_location.as_deref())?;
    let requested_encryption = encryption_of!(input)?;
    let is_replace = replaces_metadata(input.metadata_directive.as_ref())?;
    let names_encryption = requested_encryption.is_explicit();
    let requests_change = is_replace || input.storage_class.is_some() || names_encryption;
    let caller = storage_class::with_class(caller, input.storage_class.as_ref().map(StorageClass::as_str)).await?;
    let (caller, encryption) = &encryption::choose(caller, (bucket, key), requested_encryption).await?;
    let lock = lock_of!(input)?;
    lock::check_new(caller, bucket, key, lock).await?;
    let canned_acl = caller.check_acl(bucket, acl_of!(input)).await?;
    let requested_source = requested_source!(input);
    let condition = condition::for_write(input.if_match.as_ref(), input.if_none_match.as_ref())?;
    let algorithm = input.checksum_algorithm.as_ref().map(|name| upload::algorithm(name.as_str())).transpose()?;
    for _ in 0..MAX_ATTEMPTS {
        let source = requested_source.find(reader).await?;
        let original = (source.object.found.attributes.inode, &source.object.encryption);
        let kept = match !names_encryption && source.name.bucket == bucket && source.name.key == key {
            true => encryption::keep(caller, encryption, original).await?,
            false => None,
        };
        let (caller, encryption) = kept.as_ref().map_or((caller, encryption), |(caller, kept)| (caller, kept));
        let destination = CopyDestination { caller, bucket, key, lock, encryption, algorithm };
        destination.check(&source, requests_change)?;
        let found = &source.object.found;
        let properties = if is_replace { properties_of!(input) } else { Properties::decode(&found.properties) };
        put::check_metadata(&properties)?;
        let options =
            PutOptions { attributes: tags(&input, found)?, condition: condition.clone(), ..PutOptions::default() };
        let tags = put::stored_tags(&options.attributes);
        let copy = match destination.changes_encryption(&source) {
            true => destination.reencrypt(&source, properties, options).await?,
            false => destination.duplicate(&source, properties, options).await?,
        };
        let Some((new_object, version, checksum)) = copy else { continue };
        caller.set_new_acl(canned_acl, new_object.attributes.inode).await?;
        let mut output = CopyObjectOutput {
            expiration: lifecycle::expiration(caller, (bucket, key), &new_object.attributes, &tags).await,
            copy_object_result: Some(copy_result(new_object, checksum)),
            copy_source_version_id: version::header(source.object.version),
            version_id: version::header(version),
            ssekms_encryption_context: encryption.context(),
            ..Default::default()
        };
        set_encryption!(output, encryption);
        return Ok(output);
    }
    Err(changed_too_often())
}

impl CopyDestination<'_> {
    fn is_directory(&self) -> bool {
        self.key.ends_with('/')
    }

    fn changes_encryption(&self, source: &ResolvedSource<'_>) -> bool {
        !self.is_directory() && !self.encryption.is_compatible_with(&source.object.encryption)
    }

    fn check(&self, source: &ResolvedSource<'_>, requests_change: bool) -> S3Result<()> {
        let name = source.name;
        let is_self_copy = name.bucket == self.bucket && name.key == self.key && name.version.is_none();
        if is_self_copy && !requests_change && !self.changes_encryption(source) {
            let message = "This copy request is illegal because it is trying to copy an object to itself without changing the \
                           object's metadata, storage class, website redirect location or encryption attributes.";
            return Err(S3Error::with_message(S3ErrorCode::InvalidRequest, message));
        }
        if self.is_directory() && source.length() > 0 {
            return Err(invalid("a key that ends with a slash is a directory and cannot have content"));
        }
        if self.changes_encryption(source)
            && !matches!(source.object.found.attributes.kind, Kind::File | Kind::Directory)
        {
            return Err(failure::not_implemented("a copy of a symbolic link or a special file"));
        }
        Ok(())
    }

    /// Stores the plaintext of the source like a new upload, with a new etag and checksum.
    async fn reencrypt(
        &self,
        source: &ResolvedSource<'_>,
        properties: Properties,
        options: PutOptions,
    ) -> S3Result<CopiedObject> {
        let algorithm = self.algorithm.or_else(|| Some(source.checksum()?.algorithm)).unwrap_or(Algorithm::Crc64Nvme);
        let selection = DigestSelection { algorithm, md5: !self.encryption.hides_md5() };
        let Some(content) = self.stream(source, selection).await? else { return Ok(None) };
        let options = content.describe(properties, options)?;
        let copy = content.sink.finish_version(options, self.lock).await.map_err(failure::to_s3)?;
        Ok(Some((copy.value, copy.version, Some(content.digests.checksum))))
    }

    /// Stores a copy with the encryption and the digests of its source.
    async fn duplicate(
        &self,
        source: &ResolvedSource<'_>,
        properties: Properties,
        mut options: PutOptions,
    ) -> S3Result<CopiedObject> {
        let found = &source.object.found;
        let mut checksum = source.checksum();
        options.etag = match self.encryption.hides_md5() {
            true => Some(etag::of_object(None, source.length())?),
            false => found.as_given.then(|| found.etag.clone()),
        };
        let stored_algorithm = checksum.as_ref().map(|checksum| checksum.algorithm);
        if let Some(algorithm) = self.algorithm.filter(|algorithm| Some(*algorithm) != stored_algorithm) {
            let Some(digests) = source.digest((0, source.length()), algorithm).await? else { return Ok(None) };
            options.etag.get_or_insert_with(|| digests.md5_hex());
            checksum = Some(digests.checksum);
        }
        options.properties = self.encryption.encode_properties(Properties { checksum: checksum.clone(), ..properties });
        let objects = &self.caller.objects;
        if self.is_directory() {
            let directory = objects.put(self.bucket, self.key.as_bytes(), Bytes::new(), options).await;
            return Ok(Some((directory.map_err(failure::to_s3)?, None, checksum)));
        }
        let copy = if self.caller.user.uid == source.reader.user.uid && !found.attributes.is_directory() {
            objects.copy_version(&source.reference(), (self.bucket, self.key.as_bytes()), options, self.lock).await
        } else {
            let cheapest = DigestSelection { algorithm: Algorithm::Crc32c, md5: false };
            let Some(content) = self.stream(source, cheapest).await? else { return Ok(None) };
            content.sink.finish_version(options, self.lock).await
        };
        match copy {
            Ok(copy) => Ok(Some((copy.value, copy.version, checksum))),
            Err(error) if error.code() == Code::SourceChanged => Ok(None),
            Err(error) => Err(failure::to_s3(error)),
        }
    }

    async fn stream(
        &self,
        source: &ResolvedSource<'_>,
        selection: DigestSelection,
    ) -> S3Result<Option<WrittenContent<'_, ObjectWriter>>> {
        let writer = self.caller.objects.writer(self.bucket, self.key.as_bytes(), Some(source.length())).await;
        let writer = ContentWriter::new(writer.map_err(failure::to_s3)?, selection, self.encryption)?;
        source.stream((0, source.length()), writer).await
    }
}

fn copy_result(new_object: Stored, checksum: Option<Checksum>) -> CopyObjectResult {
    let mut result = CopyObjectResult {
        e_tag: Some(ETag::Strong(new_object.etag)),
        last_modified: Some(timestamp(new_object.attributes.mtime)),
        ..Default::default()
    };
    if let Some(checksum) = checksum {
        result.checksum_type = Some(checksum_type(&checksum));
        set_checksum!(result, checksum);
    }
    result
}

fn replaces_metadata(directive: Option<&MetadataDirective>) -> S3Result<bool> {
    match directive.map(MetadataDirective::as_str) {
        None | Some(MetadataDirective::COPY) => Ok(false),
        Some(MetadataDirective::REPLACE) => Ok(true),
        Some(_) => Err(invalid("Unknown metadata directive.")),
    }
}

/// Returns the tags of the copy: the source's tags, or the request's tags if the directive is `REPLACE`.
fn tags(input: &CopyObjectInput, source_info: &Found) -> S3Result<Vec<(Vec<u8>, Vec<u8>)>> {
    match input.tagging_directive.as_ref().map(TaggingDirective::as_str) {
        None | Some(TaggingDirective::COPY) if source_info.tags.is_empty() => Ok(Vec::new()),
        None | Some(TaggingDirective::COPY) => Ok(vec![(TAGS.to_vec(), source_info.tags.clone())]),
        Some(TaggingDirective::REPLACE) => put::tags(input.tagging.as_deref()),
        Some(_) => Err(invalid("Unknown tagging directive.")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_directives_are_rejected() {
        let directive = |name: &'static str| replaces_metadata(Some(&MetadataDirective::from_static(name)));
        assert!(!replaces_metadata(None).expect("valid") && !directive("COPY").expect("valid"));
        assert!(directive("REPLACE").expect("valid") && directive("copy").is_err());
    }
}
