//! Executes a transfer plan.
//!
//! It makes three passes over the difference: it moves removed and renamed entries to the staging directory, puts new
//! and renamed entries in place, and sets the attributes of directories. Versions are ordinary files until the last
//! step.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use nonpoison::Mutex;
use tokio::sync::Semaphore;
use types::{Code, InodeId, Name};

use super::attributes::make_writable;
use super::plan::{TransferPlan, TransferPurpose, Treatment};
use super::staging::StagingDirectory;
use super::walk::TreeWalk;
use super::{CONCURRENT_FILES, paths, versions};
use crate::boxed;
use crate::files::difference::{ChangedEntry, EntryChange};
use crate::files::status::InodeStatus;
use crate::model::attributes::{Attributes, Kind};
use crate::model::error::Error;
use crate::model::snapshot::Snapshot;

/// The maximum number of entries in the directory cache.
const CACHED_DIRECTORIES: usize = 4096;

pub(super) struct Transfer<'a> {
    pub(super) plan: &'a TransferPlan<'a>,
    pub(super) staging: StagingDirectory<'a>,
    /// A cache from source directories to target directories, which have been made writable.
    directories: Mutex<HashMap<InodeId, InodeId>>,
    /// Whether a file has been replaced, which changes a directory that is not in the difference.
    has_replaced: AtomicBool,
    has_detached_directory: AtomicBool,
    /// Held while a file with several names is placed, so that only one of them creates it.
    pub(super) linking: tokio::sync::Mutex<()>,
    /// Bounds the files whose content is in memory.
    pub(super) creations: Semaphore,
}

#[derive(Clone, Copy)]
enum TransferPass {
    Detach,
    Attach,
    Directories,
}

impl TransferPlan<'_> {
    /// Makes the changes. Subscriptions to buckets get their result, and not their steps.
    #[boxed]
    pub(super) async fn apply(&self) -> Result<(), Error> {
        let (target, directory) = (self.copier.target, self.base.directory);
        let source_time = self.is_mirror().then_some(self.to.created);
        let is_announced = target.begin_transfer(directory, source_time).await?;
        let result = self.apply_steps().await;
        if !is_announced || result.as_ref().is_err_and(|error| error.code() == Code::TimedOut) {
            // Another request would only wait as long again. The next transfer or the end of the session reports the result.
            return result;
        }
        let ended = target.end_transfer(directory, result.is_ok()).await;
        result.and(ended)
    }

    #[boxed]
    async fn apply_steps(&self) -> Result<(), Error> {
        let source = self.copier.source;
        let target = self.copier.target;
        let root = self.base.directory;
        make_writable(target, &target.lstat(root).await?).await?;
        self.copy_top_key().await?;
        let staging = StagingDirectory::open(target, root, self.from.unwrap_or(self.to), self.base.id).await?;
        if self.purpose == TransferPurpose::Restore {
            staging.record_goal(self.to).await?;
        }
        let transfer = Transfer {
            plan: self,
            staging,
            directories: Mutex::default(),
            has_replaced: AtomicBool::new(false),
            has_detached_directory: AtomicBool::new(false),
            linking: tokio::sync::Mutex::default(),
            creations: Semaphore::new(2 * CONCURRENT_FILES),
        };
        match self.from {
            None => transfer.copy_entries(self.to.root, root).await?,
            Some(from) => transfer.apply_difference(from).await?,
        }
        transfer.delete_buckets().await?;
        transfer.copy_versions().await?;
        transfer.staging.remove().await?;
        let original = source.link_status(self.to.root).await?;
        self.synchronize(&original, target.link_status(root).await?, self.top_settings().await?).await
    }
}

impl Transfer<'_> {
    async fn apply_difference(&self, from: &Snapshot) -> Result<(), Error> {
        self.apply_pass(from, TransferPass::Detach, 0..=usize::MAX).await?;
        let mut first_depth = 0;
        for last_depth in self.attach_depths(from).await? {
            self.apply_pass(from, TransferPass::Attach, first_depth..=last_depth).await?;
            first_depth = last_depth + 1;
        }
        self.apply_pass(from, TransferPass::Attach, first_depth..=usize::MAX).await?;
        self.apply_pass(from, TransferPass::Directories, 0..=usize::MAX).await?;
        if self.plan.catches_up { self.catch_up().await } else { Ok(()) }
    }

    /// Returns the depths after which attaching must pause. A moved directory inherits its encryption key only at its
    /// final place, so it must be there before files are created in it.
    async fn attach_depths(&self, from: &Snapshot) -> Result<BTreeSet<usize>, Error> {
        let mut depths = BTreeSet::new();
        if !self.plan.copier.target.may_encrypt() || !self.has_detached_directory.load(Ordering::Relaxed) {
            return Ok(depths);
        }
        let mut difference = self.plan.difference(from);
        while let Some(changes) = difference.next_entries().await? {
            let new_entries = changes.into_iter().filter_map(|change| change.directory.and(change.after));
            depths.extend(new_entries.filter(|new| new.status.attributes.is_directory()).map(|new| depth(&new)));
        }
        Ok(depths)
    }

    #[boxed]
    async fn apply_pass(
        &self,
        from: &Snapshot,
        pass: TransferPass,
        depths: RangeInclusive<usize>,
    ) -> Result<(), Error> {
        let mut difference = self.plan.difference(from);
        while let Some(mut changes) = difference.next_entries().await? {
            changes.retain(|change| depths.contains(&change.after.as_ref().map_or(0, depth)));
            self.apply_page(pass, changes).await?;
        }
        Ok(())
    }

    #[boxed]
    async fn apply_page(&self, pass: TransferPass, changes: Vec<EntryChange>) -> Result<(), Error> {
        let is_independent = |change: &EntryChange| {
            !matches!(pass, TransferPass::Attach)
                || change.after.as_ref().is_none_or(|after| is_independent(&after.status.attributes))
        };
        let (concurrent_changes, sequential_changes): (Vec<_>, Vec<_>) = changes.into_iter().partition(is_independent);
        let apply = |change| self.apply_change(pass, change);
        stream::iter(concurrent_changes).map(apply).buffer_unordered(CONCURRENT_FILES).try_collect::<()>().await?;
        stream::iter(sequential_changes).then(apply).try_collect().await
    }

    #[boxed]
    async fn apply_change(&self, pass: TransferPass, change: EntryChange) -> Result<(), Error> {
        let Some(subject) = change.after.as_ref().or(change.before.as_ref()).map(|entry| entry.path.clone()) else {
            return Ok(());
        };
        let result = match (pass, change) {
            (TransferPass::Detach, EntryChange { directory: Some(directory), before: Some(old), after }) => {
                self.detach(directory, old, after).await
            }
            (TransferPass::Detach, EntryChange { directory: None, before: Some(old), after: Some(new) })
                if new.status.attributes.is_directory() =>
            {
                self.plan.update_key(&old.path, &old.status, &new.status).await
            }
            (TransferPass::Attach, EntryChange { directory: Some(directory), after: Some(new), .. }) => {
                self.attach(directory, new).await
            }
            (TransferPass::Attach, EntryChange { directory: None, before: Some(old), after: Some(new) })
                if !new.status.attributes.is_directory() =>
            {
                self.modify_file(old, new).await
            }
            (TransferPass::Directories, EntryChange { directory: None, before: Some(old), after: Some(new) }) => {
                self.finish_directories(old, new).await
            }
            _ => Ok(()),
        };
        result.map_err(|error| error.about(String::from_utf8_lossy(&subject)))
    }

    async fn detach(&self, directory: InodeId, old: ChangedEntry, new: Option<ChangedEntry>) -> Result<(), Error> {
        let plan = self.plan;
        // A file keeps its name if the one that would replace it cannot be created.
        if let Some(new) = new.as_ref().filter(|_| !old.status.attributes.is_directory())
            && plan.skips(&new.status).await?
            && plan.path_before(paths::live_inode(plan.copier.source, new.status.attributes.inode)?).await?.is_none()
        {
            return Ok(());
        }
        let parent = self.target_directory(directory).await?;
        if old.status.attributes.is_directory() {
            self.has_detached_directory.store(true, Ordering::Relaxed);
            make_writable(self.plan.copier.target, &self.plan.in_base(&old.path).await?.attributes).await?;
        }
        self.staging.detach((parent, paths::name(paths::split(&old.path).1)?)).await?;
        if new.is_none() {
            self.plan.copier.progress.add_entry();
        }
        Ok(())
    }

    async fn attach(&self, directory: InodeId, new: ChangedEntry) -> Result<(), Error> {
        let place = (self.target_directory(directory).await?, paths::name(paths::split(&new.path).1)?);
        match self.place(&new.status, place).await? {
            Some(new_directory) => self.copy_tree(new.status, new_directory).await,
            None => Ok(()),
        }
    }

    async fn modify_file(&self, old: ChangedEntry, new: ChangedEntry) -> Result<(), Error> {
        let copy = self.plan.in_base(&old.path).await?;
        match self.plan.treatment(&old.status, &new.status, &copy).await? {
            Treatment::Keep => Ok(()),
            Treatment::Update => {
                self.plan.copier.progress.add_entry();
                self.update(&old.status, &new.status, &copy.attributes).await
            }
            Treatment::Replace => {
                self.has_replaced.store(true, Ordering::Relaxed);
                for (directory, name) in self.unchanged_names(&new.status).await? {
                    let place = (self.target_directory(directory).await?, name);
                    self.staging.detach(place.clone()).await?;
                    self.place(&new.status, place).await?;
                }
                Ok(())
            }
        }
    }

    /// Sets the attributes of a modified directory, or of the directories of a replaced file.
    async fn finish_directories(&self, old: ChangedEntry, new: ChangedEntry) -> Result<(), Error> {
        let plan = self.plan;
        let source = plan.copier.source;
        if new.status.attributes.is_directory() {
            plan.copier.progress.add_entry();
            return self.finish_directory(&new.status, plan.in_base(&old.path).await?.attributes.inode).await;
        }
        if self.has_replaced.load(Ordering::Relaxed)
            && plan.treatment(&old.status, &new.status, &plan.in_base(&old.path).await?).await? == Treatment::Replace
        {
            for (directory, _) in self.unchanged_names(&new.status).await? {
                let original = source.link_status(paths::snapshot_inode(source, plan.to, directory)?).await?;
                let copy = plan.in_base(&plan.directory_before(directory).await?).await?;
                self.finish_directory(&original, copy.attributes.inode).await?;
            }
        }
        Ok(())
    }

    /// Copies the attributes of a directory. The top directory is skipped: it is updated after the staging directory is
    /// removed.
    async fn finish_directory(&self, original: &InodeStatus, copy: InodeId) -> Result<(), Error> {
        if copy == self.plan.base.directory {
            return Ok(());
        }
        self.plan.synchronize(original, self.plan.copier.target.link_status(copy).await?, self.plan.settings()).await
    }

    /// Returns the names that a file of the source has in both snapshots. The difference lists its other names.
    async fn unchanged_names(&self, file: &InodeStatus) -> Result<Vec<(InodeId, Name)>, Error> {
        let source = self.plan.copier.source;
        let inode = paths::live_inode(source, file.attributes.inode)?;
        let mut name_sets = Vec::new();
        for snapshot in self.plan.from.into_iter().chain([self.plan.to]) {
            let mut names = HashSet::new();
            loop {
                let (page, total) = source.names_in(snapshot, inode, names.len() as u32).await?;
                let previous_count = names.len();
                names.extend(page);
                if names.len() == previous_count || names.len() >= total as usize {
                    break;
                }
            }
            name_sets.push(names);
        }
        Ok(name_sets.into_iter().reduce(|old, new| &old & &new).into_iter().flatten().collect())
    }

    async fn update(&self, old: &InodeStatus, new: &InodeStatus, copy: &Attributes) -> Result<(), Error> {
        let result = self.update_once(old, new, copy).await;
        if versions::release_if_blocked(self.plan.copier.target, result, copy.inode.into()).await? {
            self.update_once(old, new, copy).await?;
        }
        Ok(())
    }

    async fn update_once(&self, old: &InodeStatus, new: &InodeStatus, copy: &Attributes) -> Result<(), Error> {
        let plan = self.plan;
        let target = self.plan.copier.target;
        if new.attributes.kind == Kind::File {
            make_writable(target, copy).await?;
            plan.copier.update(old.attributes.inode, new.attributes.inode, copy).await?;
        }
        plan.synchronize(new, target.link_status(copy.inode).await?, plan.settings()).await
    }

    /// Moves or links the copy of an inode to a place, if the earlier snapshot has the inode. Returns whether it has done so.
    #[boxed]
    pub(super) async fn reuse(&self, new: &InodeStatus, place: (InodeId, Name)) -> Result<bool, Error> {
        let plan = self.plan;
        let source = self.plan.copier.source;
        let target = self.plan.copier.target;
        let path = plan.path_before(paths::live_inode(source, new.attributes.inode)?).await?;
        let Some((from, path)) = plan.from.zip(path) else { return Ok(false) };
        let copy_status = plan.in_base(&path).await?;
        let copy = &copy_status.attributes;
        // A directory gets its attributes in the last pass, when nothing more is added to it.
        if new.attributes.is_directory() {
            make_writable(target, copy).await?;
            return target.rename(copy.inode, place, false).await.map(|()| true);
        }
        let old = paths::lookup(source, from.root, &path).await?;
        let treatment = plan.treatment(&old, new, &copy_status).await?;
        match treatment {
            Treatment::Replace => return Ok(false),
            _ if (old.attributes.links, new.attributes.links, copy.links) == (1, 1, 1) => {
                target.rename(copy.inode, place, false).await?
            }
            _ => {
                let result = target.link(copy.inode, place.clone()).await.map(drop);
                if versions::release_if_blocked(target, result, copy.inode.into()).await? {
                    target.link(copy.inode, place).await?;
                }
            }
        }
        if treatment == Treatment::Update {
            self.update(&old, new, copy).await?;
        }
        Ok(true)
    }

    /// Copies the settings that earlier rounds have left out.
    #[boxed]
    async fn catch_up(&self) -> Result<(), Error> {
        let plan = self.plan;
        let source = plan.copier.source;
        let settings = plan.settings();
        let mut walk = TreeWalk::new(source, (Vec::new(), source.link_status(plan.to.root).await?), |_| true);
        while let Some(mut page) = walk.next_page().await? {
            page.retain(|(path, status)| !path.is_empty() && (status.attributes.is_directory() || settings.class));
            let copies = stream::iter(page).map(|(path, original)| async move {
                let copy = paths::lookup(plan.copier.target, plan.base.directory, &path).await?;
                if original.attributes.is_directory() {
                    plan.copy_key(&original, &copy).await?;
                }
                plan.synchronize(&original, copy, settings).await
            });
            copies.buffer_unordered(CONCURRENT_FILES).try_collect::<()>().await?;
        }
        Ok(())
    }

    /// Returns the directory of the target that corresponds to one of the source.
    async fn target_directory(&self, source: InodeId) -> Result<InodeId, Error> {
        if let Some(cached_inode) = self.directories.lock().get(&source) {
            return Ok(*cached_inode);
        }
        let attributes = self.plan.in_base(&self.plan.directory_before(source).await?).await?.attributes;
        make_writable(self.plan.copier.target, &attributes).await?;
        let mut cache = self.directories.lock();
        if cache.len() == CACHED_DIRECTORIES {
            cache.clear();
        }
        cache.insert(source, attributes.inode);
        Ok(attributes.inode)
    }
}

fn depth(entry: &ChangedEntry) -> usize {
    entry.path.split(|byte| *byte == b'/').count()
}

/// Returns whether an inode can be copied at the same time as others: it has one name, and no tree below it.
fn is_independent(attributes: &Attributes) -> bool {
    !attributes.is_directory() && attributes.links == 1
}
