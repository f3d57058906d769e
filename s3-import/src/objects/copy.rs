//! Stores the copy of one version.

use bytes::Bytes;
use client::objects::{Completion, ObjectOrigin, Objects, PutOptions, TAGS, UploadName};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use s3_gateway::documents;
use types::InodeId;

use super::job::{BucketJob, ORIGIN_ATTRIBUTE, VersionError};
use crate::report::FindingKind;
use crate::source::listing::ListedVersion;
use crate::source::object::{ObjectHead, SourceObject};

/// The length from which a copy counts as a long stream.
const LONG_STREAM: u64 = 4 << 20;
/// The number of parts of one object that are copied at a time.
const PARALLEL_PARTS: usize = 4;

pub(super) const NO_MASTER_KEY: &str = "it is encrypted in the source, and this cluster has no master key";
pub(super) const FOLDER_WITH_CONTENT: &str = "a key that ends with a slash is a directory, and cannot have content";

impl BucketJob {
    /// Makes a copy the latest version of its key.
    pub(super) async fn copy(&self, key: &str, version: &ListedVersion) -> Result<(), VersionError> {
        let origin = self.objects.origin(version.modified, version.is_null()).await?;
        let original = self.original(key, Some(version));
        match &version.content {
            None => drop(
                self.objects
                    .copy_delete_marker(&self.bucket, key.as_bytes(), origin)
                    .await?
                    .ok_or(VersionError::Conflict)?,
            ),
            Some((1.., etag)) if etag.contains('-') => Box::pin(self.copy_multipart(original, version, origin)).await?,
            Some(_) => self.copy_whole(original, version, origin).await?,
        }
        self.count(|totals| totals.copied += 1);
        self.shared.observer.version_done();
        Ok(())
    }

    /// Stores a key that ends with a slash. It has neither versions nor a time of its own.
    pub(super) async fn copy_folder(&self, key: &str, version: &ListedVersion) -> Result<(), VersionError> {
        if version.length() > 0 {
            return Err(VersionError::Unsupported(FOLDER_WITH_CONTENT.to_owned()));
        }
        let original = self.original(key, Some(version));
        let options = PutOptions { etag: None, ..self.options(original, version, &original.head().await?).await? };
        self.objects.put(&self.bucket, key.as_bytes(), Bytes::new(), options).await?;
        self.count(|totals| totals.copied += 1);
        Ok(())
    }

    async fn copy_whole(
        &self,
        original: SourceObject<'_>,
        version: &ListedVersion,
        origin: ObjectOrigin,
    ) -> Result<(), VersionError> {
        let _permit = if version.length() >= LONG_STREAM { self.shared.streams.acquire().await.ok() } else { None };
        let (head, body) = original.get().await?;
        let mut writer =
            self.storing(&head).await?.writer(&self.bucket, original.key.as_bytes(), Some(head.length)).await?;
        let mut body = self.meter(body, head.length);
        while let Some(chunk) = body.next_chunk().await? {
            writer.write(chunk).await?;
        }
        writer.finish_copy(self.options(original, version, &head).await?, origin).await?;
        Ok(())
    }

    /// Copies an object in its own parts, so that it serves the same ones.
    async fn copy_multipart(
        &self,
        original: SourceObject<'_>,
        version: &ListedVersion,
        origin: ObjectOrigin,
    ) -> Result<(), VersionError> {
        let head = original.head().await?;
        let Some(count) = original.part_count(&head).await? else {
            self.note(
                "the source does not serve single parts, so multipart objects keep their etags, but not their parts"
                    .to_owned(),
            );
            return self.copy_whole(original, version, origin).await;
        };
        let objects = self.storing(&head).await?;
        // The uploads of a gateway have properties. The next pass aborts those without, which a killed import has left.
        let upload = objects.create_upload(&self.bucket, original.key.as_bytes(), Vec::new()).await?;
        let completed = async {
            let copies =
                stream::iter(1..=count).map(|number| self.copy_part(&objects, original, &upload, number, &head.etag));
            let (parts, lengths): (Vec<_>, Vec<_>) = copies.buffered(PARALLEL_PARTS).try_collect().await?;
            if lengths.iter().sum::<u64>() != head.length {
                return Err(VersionError::Unsupported("the lengths of its parts do not add up".to_owned()));
            }
            let PutOptions { properties, attributes, .. } = self.options(original, version, &head).await?;
            let (parts, part_list) = ((1..).zip(parts).collect(), documents::encode_part_list(lengths));
            let completion =
                Completion { parts, etag: head.etag.clone(), properties, attributes, condition: None, part_list };
            Ok(objects.complete_copy(&upload, completion, origin).await.map(drop)?)
        };
        let result = completed.await;
        if result.is_err()
            && let Err(error) = objects.abort_upload(&upload).await
        {
            tracing::debug!(%error, "cannot abort an upload");
        }
        result
    }

    async fn copy_part(
        &self,
        objects: &Objects,
        original: SourceObject<'_>,
        upload: &UploadName,
        number: u16,
        etag: &str,
    ) -> Result<(InodeId, u64), VersionError> {
        let _permit = self.shared.streams.acquire().await.ok();
        let (head, body) = original.get_part(number, etag).await?;
        let mut writer = objects.part_writer(upload, number).await?;
        let mut body = self.meter(body, head.length);
        while let Some(chunk) = body.next_chunk().await? {
            writer.write(chunk).await?;
        }
        Ok((writer.finish(String::new(), Vec::new()).await?.inode, head.length))
    }

    async fn options(
        &self,
        original: SourceObject<'_>,
        version: &ListedVersion,
        head: &ObjectHead,
    ) -> Result<PutOptions, VersionError> {
        if head.has_redirect {
            self.report(FindingKind::Omitted, original.key, Some(version), "its website redirect is not supported");
        }
        let mut attributes = vec![(ORIGIN_ATTRIBUTE.to_vec(), original.version.unwrap_or("null").into())];
        attributes
            .extend(Some(original.tags(head).await?).filter(|tags| !tags.is_empty()).map(|tags| (TAGS.to_vec(), tags)));
        Ok(PutOptions {
            etag: Some(head.etag.clone()),
            properties: head.properties.encode(),
            attributes,
            condition: None,
        })
    }

    /// Returns the object API that gives a copy the class and the encryption of its original.
    async fn storing(&self, head: &ObjectHead) -> Result<Objects, VersionError> {
        let mut objects = self.objects.clone();
        if let Some(class) = self.class_for(head) {
            objects = objects.with_storage_class(class).await?;
        }
        // The key of the bucket, or of a directory above it, takes precedence.
        if self.needs_encryption(head)? && objects.new_object_key(&self.bucket, b"object").await?.is_none() {
            objects = objects.with_encryption_key(documents::S3_KEY).await?;
        }
        Ok(objects)
    }

    pub(super) fn class_for<'a>(&self, head: &'a ObjectHead) -> Option<&'a str> {
        let class = head.class.as_deref()?;
        if self.shared.classes.find(class).is_none() {
            self.note(format!(
                "objects of the class {class} get the default class, unless `ashlar admin class` defines it first"
            ));
            return None;
        }
        Some(class)
    }

    /// Returns whether the original is encrypted. Fails if its copy could not be.
    pub(super) fn needs_encryption(&self, head: &ObjectHead) -> Result<bool, VersionError> {
        let Some(method) = &head.encryption else { return Ok(false) };
        if !self.shared.client.may_encrypt() {
            return Err(VersionError::Unsupported(NO_MASTER_KEY.to_owned()));
        }
        if method != "AES256" {
            self.note("objects with SSE-KMS get the key of the bucket, or else SSE-S3".to_owned());
        }
        Ok(true)
    }
}
