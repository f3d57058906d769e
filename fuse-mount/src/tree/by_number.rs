//! Finds inodes by their numbers, for open_by_handle_at(2) and NFS servers.
//!
//! Such a number passed no lookup, and may be old or guessed. It is accepted only if the inode has a name below the
//! mounted directory.

use client::{Ancestors, Attributes, User};
use fuser::{Errno, INodeNo};
use futures::future::try_join;
use types::{Code, InodeId};

use crate::model::errno::FuseError;
use crate::tree::names::MountedTree;

impl MountedTree {
    /// Returns the attributes of an inode, and its ancestors if the cluster reports them.
    pub(crate) async fn find_by_number(
        &self,
        user: &User,
        number: INodeNo,
    ) -> Result<(Attributes, Option<Ancestors>), FuseError> {
        let inode = self.ids.to_inode(number);
        // A mount of an outer directory has another number for the mounted directory.
        if self.ids.to_kernel(inode) != number {
            return Err(Errno::ESTALE.into());
        }
        // A `.snapshot` directory is part of the mount if its parent is.
        let named_inode = client::snapshots_of(inode).unwrap_or(inode);
        try_join(self.attributes(user, number), self.locate(user, named_inode)).await
    }

    /// Returns the parent of a directory.
    pub(crate) async fn parent(&self, user: &User, directory: INodeNo) -> Result<INodeNo, FuseError> {
        if directory == INodeNo::ROOT {
            return Ok(directory);
        }
        let directory = self.ids.to_inode(directory);
        let parent = self.locate(user, directory).await?.map(|ancestors| ancestors.parent);
        let parent = parent.or_else(|| self.files.coherence.parent(directory)).ok_or(Errno::ESTALE)?;
        Ok(self.ids.to_kernel(parent))
    }

    /// Fails unless an inode is part of this mount. Returns its ancestors if that took a query.
    async fn locate(&self, user: &User, inode: InodeId) -> Result<Option<Ancestors>, FuseError> {
        // The client has numbers only for the snapshots that a path in this mount has reached.
        if inode == self.ids.root || client::is_in_snapshot(inode) {
            return Ok(None);
        }
        match self.client_for(user).ancestors(inode, self.ids.root).await {
            Ok(ancestors) => Ok(Some(ancestors)),
            Err(error) if error.code() != Code::NotSupported => Err(error.into()),
            Err(_) if self.ids.root == InodeId::ROOT || self.files.coherence.is_held(inode) => Ok(None),
            Err(_) => Err(Errno::ESTALE.into()),
        }
    }
}
