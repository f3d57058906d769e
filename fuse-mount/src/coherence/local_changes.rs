//! Records the changes that this mount makes. The cluster does not notify a client of its own changes.

use std::sync::Arc;
use std::time::Instant;

use types::InodeId;

use super::kernel_notice::KernelNotice;
use super::{Coherence, DentryKey};

impl Coherence {
    /// Records a directory that this mount created. Until another client changes it, lookups of missing names need no
    /// request.
    pub(crate) fn record_new_directory(self: &Arc<Self>, directory: InodeId) {
        let mut state = self.lock();
        self.ensure_watch(&mut state, directory);
        if state.directories.contains_key(&directory) {
            state.own_directories.track(directory);
        }
    }

    /// Records a name that this mount is about to create. Must be called before the request is sent (invariant 6).
    pub(crate) fn record_creation(&self, key: &DentryKey) {
        self.lock().own_directories.record_creation(key);
    }

    /// Records the end of an attempt to create a name in a directory. Must be called before the reply to the kernel.
    pub(crate) fn end_creation(&self, directory: InodeId) {
        let mut state = self.lock();
        let clock = state.log_change(directory);
        if let Some(watch) = state.directories.get_mut(&directory) {
            watch.last_creation = clock;
        }
    }

    /// Records that a file was opened, closed or stored here, which may have changed its length or times.
    pub(crate) fn record_use(&self, inode: InodeId) {
        self.lock().log_change(inode);
    }

    /// Invalidates the negative dentry of a name whose creation failed. The name may exist if only the reply was lost.
    pub(crate) fn creation_failed(&self, key: DentryKey) {
        self.end_creation(key.directory);
        if self.lock().negative_dentries.remove_name(&key) {
            self.notify([KernelNotice::Name(key)]);
        }
    }

    /// Records that this mount has removed a name.
    pub(crate) fn record_removal(&self, key: &DentryKey) {
        self.lock().own_directories.record_removal(key);
        self.record_move(std::slice::from_ref(key));
    }

    /// Records a name to which this mount has renamed an entry, so that it is invalidated together with its directory.
    pub(crate) fn record_rename_target(&self, key: DentryKey) {
        let mut state = self.lock();
        let now = Instant::now();
        let is_watched = state.directories.get(&key.directory).is_some_and(|watch| watch.since.is_some());
        let is_tracked = is_watched && state.renamed_dentries.insert(&key, now, now + self.long_ttl);
        drop(state);
        if !is_tracked {
            self.notify([KernelNotice::Name(key)]);
        }
    }

    /// Stops tracking names that this mount has renamed or removed. It gets no notification of its own changes.
    pub(crate) fn record_move(&self, keys: &[DentryKey]) {
        let mut state = self.lock();
        let mut moved_inodes = Vec::new();
        for key in keys {
            let clock = state.log_change(key.directory);
            state.last_move = clock;
            if let Some(directory) = state.directories.get_mut(&key.directory) {
                directory.last_change = clock;
                directory.last_move = clock;
            }
            if let Some(inode) = state.remove_name(key) {
                state.directory_metadata.remove(&inode);
                moved_inodes.push(inode);
            }
            state.negative_dentries.remove_name(key);
        }
        drop(state);
        self.invalidate_kernel_attributes(moved_inodes);
    }

    /// Marks the attributes of an inode as changing until the guard is dropped. Writes do not use this.
    pub(crate) fn mark_changing(&self, inode: InodeId) -> AttributeChangeGuard<'_> {
        self.lock().mark_changing(inode);
        AttributeChangeGuard { coherence: self, inode }
    }

    /// Records a local change of extended attributes or access control lists. Must be called both before and after it.
    pub(crate) fn mark_xattrs_changing(&self, inode: InodeId) {
        self.lock().mark_xattrs_changing(inode);
    }
}

/// A guard for a local change of attributes. Until it is dropped, replies about the inode may predate the change.
#[derive(Debug)]
pub(crate) struct AttributeChangeGuard<'a> {
    coherence: &'a Coherence,
    inode: InodeId,
}

impl Drop for AttributeChangeGuard<'_> {
    fn drop(&mut self) {
        self.coherence.lock().mark_changing(self.inode);
    }
}
