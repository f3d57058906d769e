//! Finds and restores earlier versions of objects.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use types::versioning::Versioning;
use types::{Code, InodeId, Path, Reason, VersionId};

use super::{ListKeys, MAX_KEYS, Objects, Stored, VersionItem, VersionPage, Versioned, display_name, key};
use crate::boxed;
use crate::model::error::{Error, Fault};

/// The maximum number of concurrent lock lookups.
const CONCURRENT_LOOKUPS: usize = 32;

impl Objects {
    /// Returns a page as [`Self::list_versions`] does, with the lock of each version.
    ///
    /// In a bucket with object lock, that takes one more request for each version.
    pub async fn list_versions_with_locks(
        &self,
        bucket: &str,
        list: ListKeys,
        after_version: Option<VersionId>,
    ) -> Result<VersionPage, Error> {
        let mut page = self.list_versions(bucket, list, after_version).await?;
        if matches!(self.bucket_details(bucket).await?.versioning, Some(Versioning::Locking { .. })) {
            let items = stream::iter(page.items).map(|item| self.with_lock(bucket, item));
            page.items = items.buffered(CONCURRENT_LOOKUPS).try_collect().await?;
        }
        Ok(page)
    }

    #[boxed]
    async fn with_lock(&self, bucket: &str, mut item: VersionItem) -> Result<VersionItem, Error> {
        if let Some(version) = item.version.as_mut().filter(|version| !version.is_delete_marker) {
            match self.head_version(bucket, &item.key, Some(version.id), false).await {
                Ok(found) => version.lock = found.version.map(|found| found.lock).unwrap_or_default(),
                // The version has been deleted since, or its content is private.
                Err(error) if matches!(error.code(), Code::NotFound | Code::Denied) => {}
                Err(error)
                    if matches!(
                        error.reason(),
                        Some(Reason::KeyDisabled | Reason::KeyDestroyed | Reason::KeyUnavailable)
                    ) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(item)
    }

    /// Makes a copy of a version the current one, with its etag, properties and tags. Returns the id of the original, and the copy.
    ///
    /// The copy shares its blocks, and all other versions remain. Without an id it takes the newest version that is not current, which
    /// undoes a deletion or an overwrite; that requires the owner of the bucket.
    /// The copy gets the encryption key of a new object, or else keeps that of the version.
    ///
    /// # Errors
    ///
    /// - [`Code::NotFound`] if there is no such version.
    /// - [`Code::InvalidArgument`] if the id refers to a delete marker.
    pub async fn restore_version(
        &self,
        bucket: &str,
        key: &[u8],
        version: Option<VersionId>,
    ) -> Result<(VersionId, Versioned<Stored>), Error> {
        let refusal = |code, problem| Error::new("restore", display_name(bucket, key), Fault::refused(code, problem));
        let id = match version {
            Some(id) => id,
            None => self
                .previous_version(bucket, key)
                .await?
                .ok_or_else(|| refusal(Code::NotFound, "it has no earlier version"))?,
        };
        let mut original = self.head_version(bucket, key, Some(id), false).await?;
        let found = original
            .value
            .take()
            .ok_or_else(|| refusal(Code::InvalidArgument, "that version is a delete marker, which has no content"))?;
        let writer = match &original.encryption_key {
            Some(name) if self.new_object_key(bucket, key).await?.is_none() => self.with_encryption_key(name).await?,
            Some(_) | None => self.clone(),
        };
        Ok((
            id,
            writer
                .duplicate_found(
                    original.with_value(found),
                    (bucket, key),
                    (bucket, key),
                    None,
                    super::copy::CopyPurpose::Copy,
                )
                .await?,
        ))
    }

    async fn previous_version(&self, bucket: &str, key: &[u8]) -> Result<Option<VersionId>, Error> {
        // A key sorts before all others that begin with it.
        let mut list = ListKeys { prefix: key.to_vec(), max: MAX_KEYS, ..ListKeys::default() };
        let mut after_version = None;
        loop {
            let page = self.list_versions(bucket, list.clone(), after_version).await?;
            let versions = page.items.iter().take_while(|item| item.key == key).filter_map(|item| item.version);
            if let Some(found) = versions.clone().find(|version| !version.is_latest && !version.is_delete_marker) {
                return Ok(Some(found.id));
            }
            if !page.more || page.items.last().is_none_or(|last| last.key != key) {
                return Ok(None);
            }
            list.after = key.to_vec();
            after_version = versions.last().map(|version| version.id);
        }
    }

    /// Returns the name of the nearest bucket with versioning at or above a path, and the key of the path. The path need not exist.
    pub async fn versioned_bucket_of(&self, path: &Path) -> Result<Option<(String, Vec<u8>)>, Error> {
        let mut buckets = self.buckets_with_versioning().await?;
        buckets.retain(|(_, is_versioned)| *is_versioned);
        let names = path.names();
        let mut directory = InodeId::ROOT;
        let mut nearest = None;
        for (depth, name) in (1..).zip(names).take_while(|_| !buckets.is_empty()) {
            directory = match self.0.lstat((directory, name.clone())).await {
                Ok(found) if found.is_directory() => found.inode,
                Err(error) if error.code() != Code::NotFound => return Err(error),
                Ok(_) | Err(_) => break,
            };
            if let Some((bucket, _)) = buckets.iter().find(|(bucket, _)| bucket.attributes.inode == directory) {
                let components: Vec<&[u8]> = names[depth..].iter().map(|name| name.as_bytes()).collect();
                nearest = Some((bucket.name.clone(), key::from_path(&components.join(&b'/'))));
            }
        }
        Ok(nearest)
    }
}
