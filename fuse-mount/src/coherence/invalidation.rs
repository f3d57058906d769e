//! Derives the invalidations that a notification, or the loss of notifications, requires. It does no IO.

use std::time::Instant;

use client::Changed;
use types::InodeId;

use super::cache_state::CacheState;
use super::dentry_key::DentryKey;
use super::kernel_notice::KernelNotice;

/// The number of sweeps within which a thread is assumed to run after its reply. Two span at least a second.
const CONTEST_SWEEPS: u32 = 2;

/// The cache entries that the kernel must drop.
#[derive(Debug, Default)]
pub(super) struct Invalidations {
    pub(super) attributes: Vec<InodeId>,
    pub(super) names: Vec<KernelNotice>,
    pub(super) pages: Vec<InodeId>,
}

impl Invalidations {
    pub(super) fn append(&mut self, other: Self) {
        self.attributes.extend(other.attributes);
        self.names.extend(other.names);
        self.pages.extend(other.pages);
    }
}

impl CacheState {
    /// Applies a change notification, and returns the invalidations that it requires.
    pub(super) fn apply_change(&mut self, notification: Changed) -> Invalidations {
        let Changed { inode: watched, names, attributes, content, children } = notification;
        self.clock += 1;
        let clock = self.clock;
        let mut invalidations = Invalidations::default();
        if let Some(watch) = self.directories.get_mut(&watched) {
            watch.last_change = clock;
        }
        if !names.is_empty() {
            self.own_directories.untrack(watched);
        }
        for name in names {
            let key = DentryKey { directory: watched, name };
            if let Some(node) = self.tracked(&key) {
                self.contest_if_recent(&key, node.granted_in_sweep);
            }
            let inode = self.remove_name(&key);
            let was_absent = self.negative_dentries.remove_name(&key);
            let was_renamed = self.renamed_dentries.remove_name(&key);
            let is_tracked = inode.is_some() || was_absent || was_renamed;
            invalidations.attributes.extend(inode);
            invalidations.names.push(if is_tracked {
                KernelNotice::Name(key)
            } else {
                KernelNotice::UntrackedName(key)
            });
        }
        if attributes || content {
            invalidations.attributes.push(watched);
            self.clear_attributes(watched);
        }
        if content && self.open_files.contains_key(&watched) {
            self.content_changes.record(watched, clock);
            invalidations.pages.push(watched);
        }
        for child in children {
            self.no_xattr_cache.forget(child.inode);
            self.prefetched.remove_inode(child.inode);
            if let Some(node) = self.nodes.get_mut(&child.inode) {
                node.last_change = clock;
                node.cached_attributes = None;
            }
            if self.lookups.contains_key(&child.inode) {
                invalidations.attributes.push(child.inode);
                if child.content {
                    self.content_changes.record(child.inode, clock);
                    invalidations.pages.push(child.inode);
                }
            }
        }
        invalidations
    }

    /// Invalidates everything, because notifications may have been missed.
    pub(super) fn invalidate_all(&mut self) -> Invalidations {
        self.clock += 1;
        self.last_full_invalidation = self.clock;
        self.no_xattr_cache.clear();
        let mut invalidations = Invalidations::default();
        let directories: Vec<InodeId> = self.directories.keys().copied().collect();
        for directory in directories {
            invalidations.attributes.push(directory);
            self.clear_attributes(directory);
            invalidations.append(self.remove_names(directory));
        }
        invalidations.attributes.extend(self.open_files.keys());
        invalidations.pages.extend(self.open_files.keys());
        invalidations
    }

    /// Invalidates the attributes, pages and block maps of files whose changes may not have been notified.
    pub(super) fn invalidate_content(&mut self, files: Vec<InodeId>) -> Invalidations {
        self.clock += 1;
        for inode in &files {
            self.content_changes.record(*inode, self.clock);
        }
        Invalidations { attributes: files.clone(), names: Vec::new(), pages: files }
    }

    /// Invalidates all that is cached without a watch, because a lock was granted (invariant 9). Also returns the time
    /// until which the kernel may have entries that are not recorded.
    pub(super) fn invalidate_unwatched(&mut self, now: Instant) -> (Invalidations, Option<Instant>) {
        let mut invalidations = self.invalidate_content(self.unwatched_open_files());
        self.last_lock_grant = self.clock;
        self.no_xattr_cache.clear();
        let (entries, overflow_ends_at) = self.short_lived.take(now);
        for entry in entries {
            invalidations.attributes.push(entry.inode);
            invalidations.names.extend(entry.name.map(KernelNotice::Name));
        }
        invalidations.names.extend(self.contested_notices());
        (invalidations, overflow_ends_at)
    }

    /// Schedules the repetition of a name's invalidation, if the kernel may not have applied its last reply yet.
    ///
    /// The kernel revalidates a name without the lock of its directory, and sets the new lifetime only when the calling
    /// thread runs again. That undoes an invalidation which arrived in between.
    fn contest_if_recent(&mut self, key: &DentryKey, granted_in_sweep: u32) {
        if self.sweep_count - granted_in_sweep < CONTEST_SWEEPS {
            self.contested_names.push_back((self.sweep_count, key.clone()));
        }
    }

    /// Returns the invalidations of the contested names, except those that the kernel has looked up again.
    fn contested_notices(&self) -> Vec<KernelNotice> {
        let untracked = self.contested_names.iter().filter(|(_, key)| self.tracked(key).is_none());
        untracked.map(|(_, key)| KernelNotice::Name(key.clone())).collect()
    }

    /// Counts a sweep, and returns the invalidations to repeat.
    pub(super) fn sweep_contested_names(&mut self) -> Vec<KernelNotice> {
        self.sweep_count += 1;
        let notices = self.contested_notices();
        while self.contested_names.pop_front_if(|(sweep, _)| self.sweep_count - *sweep >= CONTEST_SWEEPS).is_some() {}
        notices
    }

    /// Stops tracking all entries of a directory, and returns their invalidations.
    pub(super) fn remove_names(&mut self, directory: InodeId) -> Invalidations {
        let mut invalidations = Invalidations::default();
        invalidations.names.extend(self.negative_dentries.remove_names(directory).map(KernelNotice::Name));
        invalidations.names.extend(self.renamed_dentries.remove_names(directory).map(KernelNotice::Name));
        self.own_directories.untrack(directory);
        self.prefetched.drop_directory(directory);
        let Some(watch) = self.directories.get_mut(&directory) else { return invalidations };
        let names = std::mem::take(&mut watch.names);
        self.name_count -= names.len();
        for (name, inode) in names {
            let key = DentryKey { directory, name: name.to_vec() };
            if let Some(node) = self.nodes.remove(&inode) {
                self.contest_if_recent(&key, node.granted_in_sweep);
                invalidations.attributes.push(inode);
                invalidations.pages.push(inode);
            }
            invalidations.names.push(KernelNotice::Name(key));
        }
        invalidations
    }

    pub(super) fn end_watch(&mut self, directory: InodeId) -> Invalidations {
        let mut invalidations = self.remove_names(directory);
        self.directories.remove(&directory);
        invalidations.attributes.push(directory);
        self.clear_attributes(directory);
        invalidations
    }
}
