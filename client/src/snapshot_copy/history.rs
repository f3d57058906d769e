//! Copies the noncurrent versions and delete markers of buckets, and deletes those that the source has deleted.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use proto::v1::read_history::{Selection, Version};
use types::{Code, InodeId};

use super::CONCURRENT_FILES;
use super::requests::{HistoryCursor, HistoryItem};
use super::transfer::Transfer;
use super::versions::{VersionWalk, changed_tree};
use super::walk::WalkedEntry;
use crate::boxed;
use crate::files::difference::EntryChange;
use crate::model::error::Error;
use crate::model::snapshot::Snapshot;

impl Transfer<'_> {
    pub(super) async fn copy_histories(&self) -> Result<(), Error> {
        let plan = self.plan;
        if let Some(from) = plan.from.filter(|_| plan.purpose.purges() && plan.buckets.linked().next().is_some()) {
            self.purge_current_versions(from).await?;
        }
        for (bucket, target) in plan.buckets.linked() {
            // Only the changes show what the source has deleted.
            if let Some(from) = plan.from {
                self.copy_history((bucket.source, target), Some(Selection::ChangedSince(from.id.get()))).await?;
            }
            if plan.compares_all_versions(bucket) {
                self.copy_history((bucket.source, target), None).await?;
            }
        }
        Ok(())
    }

    /// Deletes the versions that were current in the earlier snapshot, and are gone in the later one. No history shows them.
    #[boxed]
    async fn purge_current_versions(&self, from: &Snapshot) -> Result<(), Error> {
        let mut difference = self.plan.difference(from);
        while let Some(changes) = difference.next_entries().await? {
            let trees = changes
                .into_iter()
                .filter_map(|EntryChange { directory, before, .. }| changed_tree(directory.is_some(), before));
            let purges = stream::iter(trees.collect::<Vec<_>>()).map(|tree| self.purge_missing(tree));
            purges.buffer_unordered(CONCURRENT_FILES).try_collect::<()>().await?;
        }
        Ok(())
    }

    #[boxed]
    async fn purge_missing(&self, tree: WalkedEntry) -> Result<(), Error> {
        let mut walk = VersionWalk::new(self.plan.copier.source, tree);
        while let Some(page) = walk.next_page().await? {
            let purges = stream::iter(page).map(|(path, file)| async move {
                let Some(((buckets, key), version)) = self.plan.buckets.of_earlier_path(&path).zip(file.object.version)
                else {
                    return Ok(());
                };
                self.copy_history(
                    buckets,
                    Some(Selection::Missing(Version { key: key.to_vec(), id: version.id.get() })),
                )
                .await
            });
            purges.buffer_unordered(CONCURRENT_FILES).try_collect::<()>().await?;
        }
        Ok(())
    }

    #[boxed]
    async fn copy_history(
        &self,
        (source, target): (InodeId, InodeId),
        selection: Option<Selection>,
    ) -> Result<(), Error> {
        // The staging directory, in which versions are created, does not have the key of their bucket.
        let bucket_key = self.plan.effective_key(target).await?;
        let bucket_key = bucket_key.as_deref();
        let mut cursor = HistoryCursor::new(self.plan.copier.source, self.plan.to, source, selection);
        while let Some(page) = cursor.next_page().await? {
            let copies = stream::iter(page).map(|item| async move {
                self.copy_item(target, bucket_key, &item).await.map_err(|error| {
                    error.about(format!("{} ({})", String::from_utf8_lossy(&item.key), item.version.id))
                })
            });
            copies.buffer_unordered(CONCURRENT_FILES).try_collect::<()>().await?;
        }
        Ok(())
    }

    async fn copy_item(&self, bucket: InodeId, bucket_key: Option<&str>, item: &HistoryItem) -> Result<(), Error> {
        let plan = self.plan;
        let target = self.plan.copier.target;
        if item.file.is_none() && item.marker_uid.is_none() {
            return if plan.purpose.purges() {
                target.purge_version(bucket, &item.key, item.version.id).await
            } else {
                Ok(())
            };
        }
        let existing_copy = target.import_version(bucket, item, None).await?;
        let Some(original) = &item.file else { return Ok(()) };
        let result = match existing_copy {
            Some(copy) => match self.update_version(original, copy).await {
                Err(error) if error.code() == Code::Denied => {
                    plan.copier
                        .progress
                        .add_notice("noncurrent versions that the user cannot read have kept their earlier attributes");
                    Ok(())
                }
                result => result,
            },
            None => match self.create(original, self.staging.new_place()?, bucket_key).await {
                Ok(content) => {
                    target.import_version(bucket, item, Some(content)).await.map(|_| plan.copier.progress.add_entry())
                }
                Err(error) => Err(error),
            },
        };
        // No snapshot holds a noncurrent version, so the source can delete it at any time.
        if result.is_err()
            && plan
                .copier
                .source
                .lstat(original.attributes.inode)
                .await
                .is_err_and(|error| error.code() == Code::NotFound)
        {
            return Ok(());
        }
        result
    }
}
