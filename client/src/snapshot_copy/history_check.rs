//! Validates the noncurrent versions that a mirror round has to copy.
//!
//! A new bucket receives its versions in a later transfer of the round, when the recovery point has already changed. The first
//! transfer therefore checks them too.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use proto::v1::read_history::{Selection, Version};
use types::{Code, Reason};

use super::bucket_map::SourceBucket;
use super::keys::{self, TargetKey};
use super::plan::{READ, TransferPlan};
use super::requests::{HistoryCursor, HistoryItem};
use super::{CONCURRENT_FILES, paths};
use crate::boxed;
use crate::files::status::InodeStatus;
use crate::model::attributes::Kind;
use crate::model::error::Error;

impl TransferPlan<'_> {
    /// Refuses a round that needs a noncurrent version which the user cannot read, or cannot encrypt in the target.
    #[boxed]
    pub(super) async fn check_histories(&self) -> Result<(), Error> {
        let may_encrypt = self.copier.source.may_encrypt() || self.copier.target.may_encrypt();
        if !self.is_mirror() || (self.source_user.is_superuser && !may_encrypt) {
            return Ok(());
        }
        for bucket in &self.buckets.sources {
            if bucket.target.is_none() && !bucket.gains_versioning {
                continue;
            }
            let from = self.from.filter(|_| !self.compares_all_versions(bucket));
            let selection = from.map(|from| Selection::ChangedSince(from.id.get()));
            let bucket_key = self.key_at(&bucket.path).await?;
            let bucket_key = bucket_key.as_deref();
            let mut cursor = HistoryCursor::new(self.copier.source, self.to, bucket.source, selection);
            while let Some(page) = cursor.next_page().await? {
                let checks = stream::iter(page).map(|item| self.check_item(bucket, bucket_key, item));
                checks.buffered(CONCURRENT_FILES).try_collect::<()>().await?;
            }
        }
        Ok(())
    }

    #[boxed]
    async fn check_item(
        &self,
        bucket: &SourceBucket,
        bucket_key: Option<&str>,
        item: HistoryItem,
    ) -> Result<(), Error> {
        let Some(original) = item.file.as_ref().filter(|file| file.attributes.kind == Kind::File) else {
            return Ok(());
        };
        let subject = [paths::join(&bucket.path, &item.key), format!(" ({})", item.version.id).into_bytes()].concat();
        let Err(error) = self.check_version(&subject, original, bucket_key).await else { return Ok(()) };
        // No snapshot holds a noncurrent version, so the source can delete it at any time.
        if paths::optional(self.copier.source.lstat(original.attributes.inode).await)?.is_none() {
            return Ok(());
        }
        // An existing copy is not written again, but its key is compared with the required one.
        if error.reason() != Some(Reason::UnknownKey) && self.target_has(bucket, &item).await? {
            return Ok(());
        }
        Err(self.about(&subject, error))
    }

    async fn check_version(
        &self,
        subject: &[u8],
        original: &InodeStatus,
        bucket_key: Option<&str>,
    ) -> Result<(), Error> {
        // Versions are created in the staging directory, which inherits the key of the top directory.
        if let Some(key) = self.key_of_copy(original, bucket_key).await?.filter(|key| key.is_denied)
            && !self.may_inherit(self.base.directory, &key).await?
        {
            return Err(self.denial(subject, &key));
        }
        if original.encryption_key.is_none() && self.source_user.mode_grants(&original.attributes, READ) {
            return Ok(());
        }
        match self.copier.source.open(original.attributes.inode).await {
            Err(error) if error.code() == Code::Denied => Err(self.refuse(
                subject,
                Code::Denied,
                "the user cannot read this noncurrent version; the superuser can",
            )),
            result => result.map(drop),
        }
    }

    async fn key_of_copy(&self, original: &InodeStatus, bucket_key: Option<&str>) -> Result<Option<TargetKey>, Error> {
        match (self.required_key(original.encryption_key.as_deref(), None).await?, bucket_key) {
            // The superuser may choose any key, and may also be about to replace that of the bucket.
            (None, Some(name)) if !self.target_user.is_superuser => {
                keys::find(self.copier.target, self.base.directory, name).await
            }
            (key, _) => Ok(key),
        }
    }

    /// Returns the key of new files at a path of the target, or at its nearest ancestor that exists.
    async fn key_at(&self, mut path: &[u8]) -> Result<Option<String>, Error> {
        while !path.is_empty() && self.copier.target.may_encrypt() {
            let status = paths::optional(paths::lookup(self.copier.target, self.base.directory, path).await)?;
            if let Some(directory) = status.filter(|status| status.attributes.is_directory()) {
                return self.effective_key(directory.attributes.inode).await;
            }
            path = paths::split(path).0;
        }
        self.effective_key(self.base.directory).await
    }

    /// Returns whether the base snapshot has a version, current or not.
    async fn target_has(&self, bucket: &SourceBucket, item: &HistoryItem) -> Result<bool, Error> {
        let Some(copy) = bucket.target else { return Ok(false) };
        let selection = Selection::Missing(Version { key: item.key.clone(), id: item.version.id.get() });
        let missing = HistoryCursor::new(self.copier.target, self.base, copy, Some(selection)).next_page().await?;
        Ok(missing.is_none_or(|missing| missing.is_empty()))
    }
}
