//! Turns the current versions of the target into ordinary files where a transfer changes them, and the results into versions again.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use types::Reason;

use super::plan::Purpose;
use super::transfer::Transfer;
use super::walk::{TreeWalk, WalkedEntry};
use super::{CONCURRENT_FILES, paths};
use crate::boxed;
use crate::client::Client;
use crate::files::difference::{ChangedEntry, EntryChange};
use crate::files::status::InodeStatus;
use crate::model::error::Error;
use crate::model::place::Place;

/// Visits the current versions at and below an entry.
pub(super) struct VersionWalk<'a>(Option<TreeWalk<'a>>);

impl<'a> VersionWalk<'a> {
    /// It does not enter a bucket, whose keys stay the same when it moves.
    pub(super) fn new(client: &'a Client, start: WalkedEntry) -> Self {
        let object = start.1.object;
        if object.version.is_some() || object.has_versions { Self::of_bucket(client, start) } else { Self(None) }
    }

    pub(super) fn of_bucket(client: &'a Client, start: WalkedEntry) -> Self {
        Self(Some(TreeWalk::new(client, start, |status| status.object.has_versions)))
    }

    pub(super) async fn next_page(&mut self) -> Result<Option<Vec<WalkedEntry>>, Error> {
        let Some(walk) = &mut self.0 else { return Ok(None) };
        let page = walk.next_page().await?;
        Ok(page.map(|page| page.into_iter().filter(|(_, status)| status.object.version.is_some()).collect()))
    }
}

/// Releases the versions at and below a place if they have prevented a change. Returns whether the change is to be repeated.
#[boxed]
pub(super) async fn release_after(client: &Client, change: Result<(), Error>, place: Place) -> Result<bool, Error> {
    match change {
        Err(error) if error.reason() == Some(Reason::ImmutableVersion) => {}
        other => return other.map(|()| false),
    }
    let mut walk = VersionWalk::new(client, (Vec::new(), client.link_status(place).await?));
    while let Some(page) = walk.next_page().await? {
        let releases = stream::iter(page).map(|(_, file)| client.release_version(file.attributes.inode));
        releases.buffer_unordered(CONCURRENT_FILES).try_collect::<()>().await?;
    }
    Ok(true)
}

/// Returns one side of a change, unless it is a modified directory. The entries of that have changes of their own.
pub(super) fn changed_tree(is_entry: bool, side: Option<ChangedEntry>) -> Option<WalkedEntry> {
    side.filter(|side| is_entry || !side.status.attributes.is_directory()).map(|side| (side.path, side.status))
}

impl Transfer<'_> {
    /// Makes the versions of the target those of the source. The histories come first: a version keeps its id only if none is newer.
    #[boxed]
    pub(super) async fn copy_versions(&self) -> Result<(), Error> {
        let (plan, source) = (self.plan, self.plan.copier.source);
        if !plan.has_standbys || !plan.buckets.target_has_versions {
            return Ok(());
        }
        self.copy_histories().await?;
        if let Some(from) =
            plan.from.filter(|_| plan.purpose == Purpose::Restore || plan.buckets.linked().next().is_some())
        {
            let mut difference = plan.difference(from);
            while let Some(changes) = difference.next_entries().await? {
                let trees = changes
                    .into_iter()
                    .filter_map(|EntryChange { directory, after, .. }| changed_tree(directory.is_some(), after));
                let seals =
                    stream::iter(trees.collect::<Vec<_>>()).map(|tree| self.seal_all(VersionWalk::new(source, tree)));
                seals.buffer_unordered(CONCURRENT_FILES).try_collect::<()>().await?;
            }
        }
        for (bucket, _) in plan.buckets.linked() {
            if bucket.is_new || plan.catches_up {
                let top = paths::lookup(source, plan.to.root, &bucket.path).await?;
                self.seal_all(VersionWalk::of_bucket(source, (bucket.path.clone(), top))).await?;
            }
        }
        Ok(())
    }

    async fn seal_all(&self, mut walk: VersionWalk<'_>) -> Result<(), Error> {
        while let Some(page) = walk.next_page().await? {
            let seals = stream::iter(page).map(|(path, original)| async move {
                self.seal(&path, &original).await.map_err(|error| error.about(String::from_utf8_lossy(&path)))
            });
            seals.buffer_unordered(CONCURRENT_FILES).try_collect::<()>().await?;
        }
        Ok(())
    }

    #[boxed]
    async fn seal(&self, path: &[u8], original: &InodeStatus) -> Result<(), Error> {
        let (plan, target) = (self.plan, self.plan.copier.target);
        let place = paths::place_of(target, plan.base.directory, path).await?;
        if plan.purpose == Purpose::Restore {
            return target.seal_version(&place, None, true).await.map(drop);
        }
        if plan.buckets.of_path(path).is_none() {
            return Ok(());
        }
        // After a rollback, the next round decides whether the key needs a new version.
        let renumbers = matches!(plan.purpose, Purpose::Mirror { .. });
        let file = target.lstat(place.clone()).await?.inode;
        match target.seal_version(&place, original.object.version, renumbers).await? {
            Some(sealed) if sealed.attributes.inode != file => self.update_version(original, sealed).await,
            Some(_) | None => Ok(()),
        }
    }

    /// Copies the tags and the rights to a version that the target already had.
    pub(super) async fn update_version(&self, original: &InodeStatus, copy: InodeStatus) -> Result<(), Error> {
        match self.plan.synchronize(original, copy, self.plan.settings()).await {
            // The rest of a version never changes. Verification reports a copy that differs.
            Err(error) if error.reason() == Some(Reason::ImmutableVersion) => Ok(()),
            updated => updated,
        }
    }
}
