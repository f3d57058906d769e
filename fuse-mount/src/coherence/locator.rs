//! Locates inodes for the client, which needs the delegation of a directory to defer the changes of its existing files.

use std::sync::Arc;

use client::Place;
use types::{InodeId, Name};

use super::Coherence;

impl Coherence {
    /// Registers the names that the kernel caches as the client's inode locator.
    pub(crate) fn register_locator(self: &Arc<Self>) {
        let coherence = Arc::downgrade(self);
        self.client.set_inode_locator(move |inode| coherence.upgrade()?.locate(inode));
    }

    fn locate(&self, inode: InodeId) -> Option<Place> {
        let state = self.lock();
        if let Some(directory) = state.directory_metadata.get(&inode) {
            // Only leaves are located: changing the mode or owner of any other directory would revoke its delegation.
            return directory.is_leaf.then(|| inode.into());
        }
        let node = state.nodes.get(&inode)?;
        Some((node.directory, Name::new(&node.name).ok()?).into())
    }
}
