//! The last step of a transfer, which turns the copies of versions into versions.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use types::Reason;

use super::plan::TransferPurpose;
use super::transfer::Transfer;
use super::versions::{VersionWalk, changed_tree};
use super::{CONCURRENT_FILES, paths};
use crate::boxed;
use crate::files::difference::EntryChange;
use crate::files::status::InodeStatus;
use crate::model::error::Error;

impl Transfer<'_> {
    /// Copies the versions of the source to the target. Histories are copied first, because a version keeps its id only
    /// if none is newer.
    #[boxed]
    pub(super) async fn copy_versions(&self) -> Result<(), Error> {
        let plan = self.plan;
        let source = self.plan.copier.source;
        if !plan.has_standbys || !plan.buckets.target_has_versions {
            return Ok(());
        }
        self.copy_histories().await?;
        if let Some(from) =
            plan.from.filter(|_| plan.purpose == TransferPurpose::Restore || plan.buckets.linked().next().is_some())
        {
            let mut difference = plan.difference(from);
            while let Some(changes) = difference.next_entries().await? {
                let trees = changes
                    .into_iter()
                    .filter_map(|EntryChange { directory, after, .. }| changed_tree(directory.is_some(), after));
                let tasks =
                    stream::iter(trees.collect::<Vec<_>>()).map(|tree| self.seal_all(VersionWalk::new(source, tree)));
                tasks.buffer_unordered(CONCURRENT_FILES).try_collect::<()>().await?;
            }
        }
        for (bucket, _) in plan.buckets.linked() {
            if plan.compares_all_versions(bucket) {
                let root = paths::lookup(source, plan.to.root, &bucket.path).await?;
                self.seal_all(VersionWalk::of_bucket(source, (bucket.path.clone(), root))).await?;
            }
        }
        Ok(())
    }

    async fn seal_all(&self, mut walk: VersionWalk<'_>) -> Result<(), Error> {
        while let Some(page) = walk.next_page().await? {
            let tasks = stream::iter(page).map(|(path, original)| async move {
                self.seal(&path, &original).await.map_err(|error| error.about(String::from_utf8_lossy(&path)))
            });
            tasks.buffer_unordered(CONCURRENT_FILES).try_collect::<()>().await?;
        }
        Ok(())
    }

    #[boxed]
    async fn seal(&self, path: &[u8], original: &InodeStatus) -> Result<(), Error> {
        let plan = self.plan;
        let target = self.plan.copier.target;
        let place = paths::place_of(target, plan.base.directory, path).await?;
        if plan.purpose == TransferPurpose::Restore {
            return match target.seal_version(&place, None, true).await {
                Err(error) if plan.is_about_skipped(&error) => Ok(()),
                sealed => sealed.map(drop),
            };
        }
        if plan.buckets.of_path(path).is_none() {
            return Ok(());
        }
        // After a rollback, the next round decides whether the key needs a new version.
        let renumbers = plan.is_mirror();
        let file = target.lstat(place.clone()).await?.inode;
        match target.seal_version(&place, original.object.version, renumbers).await? {
            Some(sealed_version) if sealed_version.attributes.inode != file => {
                self.update_version(original, sealed_version).await
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Copies the tags and the rights to a version that the target already had.
    pub(super) async fn update_version(&self, original: &InodeStatus, copy: InodeStatus) -> Result<(), Error> {
        if self.plan.has_wrong_key(original, &copy).await? {
            self.plan.copier.progress.add_notice(
                "existing versions did not get their new encryption key; run `ashlar fs encrypt -R` on the target",
            );
        }
        match self.plan.synchronize(original, copy, self.plan.settings()).await {
            // The rest of a version never changes. Verification reports a copy that differs.
            Err(error) if error.reason() == Some(Reason::ImmutableVersion) => Ok(()),
            result => result,
        }
    }
}
