//! Supplies the order in which a scan visits entries, and decides whether what was fetched ahead is still current.
//!
//! A local change is recorded when it has ended, before the reply to the kernel. One that is still in progress is
//! concurrent with the request that uses the prefetched value, and its own reply then updates the kernel.

use client::Entry;
use types::{InodeId, WATCHED_NAMES};

use super::{CacheTicket, Coherence, DentryKey};

impl Coherence {
    /// Returns `first` and the entries of the same kind that followed it in the last listing, at most `limit` in all.
    /// The list ends before the first untracked inode.
    pub(crate) fn siblings_from(&self, first: InodeId, limit: usize) -> Vec<InodeId> {
        let state = self.lock();
        let tracked = |inode| state.nodes.get_key_value(&inode);
        let chain = std::iter::successors(tracked(first), |(_, node)| tracked(node.next_sibling?));
        chain.map(|(inode, _)| *inode).take(limit).collect()
    }

    /// Returns the inode of a tracked name.
    pub(crate) fn tracked_inode(&self, key: &DentryKey) -> Option<InodeId> {
        self.lock().directories.get(&key.directory)?.names.get(key.name.as_slice()).copied()
    }

    /// Returns whether the kernel would keep its pages of a file at the next open.
    pub(crate) fn may_have_pages(&self, inode: InodeId) -> bool {
        self.lock().nodes.get(&inode).is_some_and(|node| node.pages)
    }

    /// Returns whether no client has changed the name or the attributes of a directory since `ticket`.
    pub(crate) fn is_directory_unchanged(&self, directory: InodeId, ticket: CacheTicket) -> bool {
        let state = self.lock();
        state.is_current(directory, ticket)
            && state.is_fresh(directory, ticket)
            && !state.local_changes.has_changed(directory, ticket)
    }

    /// Returns whether no client has changed the entries of a directory since `ticket`. Changes that other clients make
    /// to the attributes of its subdirectories are not noticed.
    pub(crate) fn is_listing_unchanged(&self, directory: InodeId, entries: &[Entry], ticket: CacheTicket) -> bool {
        let state = self.lock();
        let is_unchanged = |Entry { attributes, .. }: &Entry| {
            // This mount may have removed another name of the file, without knowing its inode.
            let max_links = if state.last_move <= ticket.0 { WATCHED_NAMES } else { 1 };
            (attributes.is_directory() || attributes.links <= max_links)
                && !state.local_changes.has_changed(attributes.inode, ticket)
        };
        state.is_current(directory, ticket)
            && state.directories[&directory].last_creation <= ticket.0
            && entries.iter().all(is_unchanged)
    }
}
