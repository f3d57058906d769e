//! Validates a transfer before its first change. It detects every obstacle except a lack of space.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use types::{Code, ErrorClass, InodeId, Reason};

use super::buckets::ignore_denied;
use super::plan::{READ, TransferPlan, TransferPurpose, Treatment};
use super::state::{self, InodeState};
use super::walk::{TreeWalk, WalkedEntry};
use super::{CONCURRENT_FILES, paths, refusal};
use crate::boxed;
use crate::files::difference::{ChangedEntry, EntryChange};
use crate::files::status::InodeStatus;
use crate::model::attributes::{Attributes, Kind};
use crate::model::error::Error;

const WRITE: u32 = 2;
const SEARCH: u32 = 1;
const STICKY: u32 = 0o1000;

impl TransferPlan<'_> {
    #[boxed]
    pub(super) async fn check(&self) -> Result<(), Error> {
        self.check_snapshots_and_buckets().await?;
        self.check_rights().await?;
        self.check_keys().await?;
        self.check_histories().await
    }

    async fn check_rights(&self) -> Result<(), Error> {
        let has_immutable_versions = !self.has_standbys && self.buckets.target_has_versions;
        if self.source_user.is_superuser && self.target_user.is_superuser && !has_immutable_versions {
            return Ok(());
        }
        let Some(from) = self.from else {
            self.check_removable(b"").await?;
            return self.check_readable((Vec::new(), self.copier.source.link_status(self.to.root).await?)).await;
        };
        let mut difference = self.difference(from);
        while let Some(changes) = difference.next_entries().await? {
            stream::iter(changes)
                .map(|change| self.check_change(change))
                .buffered(CONCURRENT_FILES)
                .try_collect::<()>()
                .await?;
        }
        Ok(())
    }

    /// Refuses to remove a directory with snapshots, or a bucket whose versions the source has not deleted.
    async fn check_snapshots_and_buckets(&self) -> Result<(), Error> {
        for directory in self.copier.target.snapshot_summary().await?.directories {
            if directory.count > 0
                && directory.inode != self.base.directory
                && paths::relative_to(&directory.path, self.path).is_some()
                && let Some(path) = self.removed_path(directory.inode).await?
            {
                let problem = "it would have to be removed, but has snapshots; delete them with `ashlar fs snapshot rm`, or move it away";
                return Err(self.refuse(&path, Reason::HasSnapshots, problem));
            }
        }
        match self.buckets.removed.iter().find(|bucket| !bucket.is_deleted_in_source) {
            Some(bucket) => {
                let problem = format!(
                    "it would have to be removed, but is the bucket {} with versioning; delete that through S3, or move it away",
                    bucket.name
                );
                Err(self.refuse(&bucket.path, Reason::ImmutableVersion, &problem))
            }
            None if self.purpose == TransferPurpose::Restore => self.check_plain_buckets().await,
            None => Ok(()),
        }
    }

    /// Refuses to remove the directory of a bucket. The undo of a restore would bring back the directory, but not the bucket.
    async fn check_plain_buckets(&self) -> Result<(), Error> {
        for bucket in self.copier.target.objects().buckets().await? {
            if let Some(path) = ignore_denied(self.removed_path(bucket.attributes.inode).await)? {
                let problem = format!(
                    "it would have to be removed, but is the bucket {}; delete that through S3, or move it away",
                    bucket.name
                );
                return Err(self.refuse(&path, Code::NotEmpty, &problem));
            }
        }
        Ok(())
    }

    /// Returns the path in the base snapshot of a live target directory, if the transfer removes that directory.
    pub(super) async fn removed_path(&self, directory: InodeId) -> Result<Option<Vec<u8>>, Error> {
        let source = self.copier.source;
        let Some(path) = paths::path_in(self.copier.target, self.base, directory).await? else { return Ok(None) };
        let status = paths::optional(paths::lookup_live(source, self.from.unwrap_or(self.to), &path).await)?;
        let still_exists = match status.filter(|status| status.attributes.is_directory()) {
            Some(original) => paths::path_in(source, self.to, original.attributes.inode).await?.is_some(),
            None => false,
        };
        Ok((!still_exists).then_some(path))
    }

    #[boxed]
    async fn check_change(&self, EntryChange { directory, before, after }: EntryChange) -> Result<(), Error> {
        let Some(directory) = directory else {
            return match before.zip(after) {
                Some((old, new)) => self.check_modification(old, new).await,
                None => Ok(()),
            };
        };
        match before {
            Some(old) => {
                self.check_detach(&old.path, &self.in_base(&old.path).await?).await?;
                if old.status.attributes.is_directory() && !old.is_renamed() {
                    self.check_removable(&old.path).await?;
                }
            }
            None => drop(self.check_directory(&self.directory_before(directory).await?).await?),
        }
        match after.filter(|new| !(new.is_renamed() && new.status.attributes.is_directory())) {
            Some(new) => self.check_readable((new.path, new.status)).await,
            None => Ok(()),
        }
    }

    async fn check_modification(&self, old: ChangedEntry, new: ChangedEntry) -> Result<(), Error> {
        let copy = self.in_base(&old.path).await?;
        if new.status.attributes.is_directory() {
            let mut status_with_new_mtime = old.status.clone();
            status_with_new_mtime.attributes.mtime = new.status.attributes.mtime;
            if !self.target_user.owns(&copy.attributes)
                && state::differs(self.copier.source, &status_with_new_mtime, &new.status, self.settings()).await?
                    == Some(true)
            {
                return Err(self.refuse(
                    &old.path,
                    Reason::NotOwner,
                    "its attributes would have to change, but another user owns it",
                ));
            }
            return Ok(());
        }
        match self.treatment(&old.status, &new.status, &copy).await? {
            Treatment::Keep => return Ok(()),
            Treatment::Replace => self.check_detach(&old.path, &copy).await?,
            Treatment::Update => {
                let content = |status| {
                    let state = InodeState::from_status(status, self.settings());
                    (state.length, state.mtime)
                };
                if content(&old.status) != content(&new.status) {
                    self.check_mutable(&old.path, &copy)?;
                }
            }
        }
        self.check_readable((new.path, new.status)).await
    }

    /// Refuses unless the user can change the entries of a directory of the target. Returns that directory.
    async fn check_directory(&self, path: &[u8]) -> Result<Attributes, Error> {
        let directory = self.in_base(path).await?.attributes;
        self.check_permissions(path, &directory, WRITE | SEARCH).await?;
        Ok(directory)
    }

    /// Refuses unless the user can move an entry of the target away.
    async fn check_detach(&self, path: &[u8], entry: &InodeStatus) -> Result<(), Error> {
        self.check_mutable(path, entry)?;
        let parent = self.check_directory(paths::split(path).0).await?;
        self.check_sticky(path, &parent, &entry.attributes)?;
        match entry.attributes.is_directory() {
            true => self.check_permissions(path, &entry.attributes, WRITE).await,
            false => Ok(()),
        }
    }

    /// Refuses unless the user can remove everything in a directory of the target.
    async fn check_removable(&self, path: &[u8]) -> Result<(), Error> {
        let target = self.copier.target;
        // The owner can make a live directory listable, but not one in a snapshot.
        let is_listable = |status: &InodeStatus| status.attributes.mode & 0o500 == 0o500;
        let root = paths::lookup(target, self.base.root, path).await?;
        if self.target_user.is_superuser || !is_listable(&root) {
            return Ok(());
        }
        let mut walk = TreeWalk::new(target, (path.to_vec(), root), is_listable);
        while let Some(page) = walk.next_page().await? {
            for (entry_path, status) in
                page.into_iter().filter(|(_, status)| !self.target_user.owns(&status.attributes))
            {
                let entry =
                    Attributes { inode: paths::live_inode(target, status.attributes.inode)?, ..status.attributes };
                if entry.is_directory() {
                    self.check_permissions(&entry_path, &entry, READ | WRITE | SEARCH).await?;
                }
                if entry_path != path {
                    self.check_sticky(
                        &entry_path,
                        &self.in_base(paths::split(&entry_path).0).await?.attributes,
                        &entry,
                    )?;
                }
            }
        }
        Ok(())
    }

    /// Refuses unless the user can read everything at and below an entry of the later snapshot that has to be copied.
    async fn check_readable(&self, start: WalkedEntry) -> Result<(), Error> {
        if self.source_user.is_superuser {
            return Ok(());
        }
        let source = self.copier.source;
        let mut walk = TreeWalk::new(source, start, |_| true);
        while let Some(page) = walk.next_page().await? {
            for (path, status) in page {
                let entry = &status.attributes;
                let mask = if entry.is_directory() { READ | SEARCH } else { READ };
                if !matches!(entry.kind, Kind::File | Kind::Directory) || self.source_user.mode_grants(entry, mask) {
                    continue;
                }
                match source.access(entry.inode, mask).await {
                    Err(error) if error.code() == Code::Denied && !self.is_only_moved(&status).await? => {
                        let problem =
                            format!("the user cannot read it in the snapshot {}; the superuser can", self.to.name);
                        return Err(self.refuse(&path, Code::Denied, &problem));
                    }
                    Err(error) if error.code() != Code::Denied => return Err(error),
                    Ok(()) | Err(_) => {}
                }
            }
        }
        Ok(())
    }

    /// Returns whether the earlier snapshot has a file in the same state, so that it need not be read.
    async fn is_only_moved(&self, new: &InodeStatus) -> Result<bool, Error> {
        let source = self.copier.source;
        let path = self.path_before(paths::live_inode(source, new.attributes.inode)?).await?;
        let Some((from, path)) = self.from.zip(path).filter(|_| !new.attributes.is_directory()) else {
            return Ok(false);
        };
        let old = paths::lookup(source, from.root, &path).await?;
        Ok(state::differs(source, &old, new, self.settings()).await? != Some(true))
    }

    /// Checks that the user has the permissions in `mask` on a directory. The owner always passes, because the transfer
    /// adjusts the mode.
    async fn check_permissions(&self, path: &[u8], directory: &Attributes, mask: u32) -> Result<(), Error> {
        if self.target_user.owns(directory) || self.target_user.mode_grants(directory, mask) {
            return Ok(());
        }
        match self.copier.target.access(directory.inode, mask).await {
            Err(error) if error.code() == Code::Denied => Err(self.refuse(
                path,
                Code::Denied,
                "it would have to change, but the user may not write to it; the superuser can",
            )),
            // A rollback that precedes this transfer creates it again.
            Err(error) if error.code() == Code::NotFound => Ok(()),
            result => result,
        }
    }

    fn check_sticky(&self, path: &[u8], parent: &Attributes, entry: &Attributes) -> Result<(), Error> {
        if parent.mode & STICKY == 0 || self.target_user.owns(parent) || self.target_user.owns(entry) {
            return Ok(());
        }
        Err(self.refuse(
            path,
            Reason::StickyDirectory,
            "it would have to be removed, but belongs to another user in a sticky directory",
        ))
    }

    fn check_mutable(&self, path: &[u8], entry: &InodeStatus) -> Result<(), Error> {
        if self.has_standbys || (entry.object.version.is_none() && !entry.object.has_versions) {
            return Ok(());
        }
        let problem =
            "versions of objects would have to change there, which needs cluster level 4; see `ashlar admin upgrade`";
        Err(self.refuse(path, Reason::ImmutableVersion, problem))
    }

    pub(super) fn refuse(&self, path: &[u8], class: impl Into<ErrorClass>, problem: &str) -> Error {
        refusal("change", &paths::join(self.path, path), class, format!("{problem} (nothing was changed)"))
    }
}
