//! Directories that were removed through this mount while a program has them open, or as its working directory.
//!
//! They no longer exist in the cluster, so their attributes are kept here until the kernel forgets the inode.

use std::collections::{BTreeMap, HashMap};
use std::time::SystemTime;

use client::{AttrChange, Attributes, XattrMode};
use fuser::Errno;
use nonpoison::{Mutex, MutexGuard};
use types::{InodeId, Timestamp};

/// The limit on the names and values of the extended attributes of one directory.
const MAX_XATTR_BYTES: usize = 64 << 10;

#[derive(Debug, Default)]
pub(crate) struct RemovedDirectories(Mutex<HashMap<InodeId, RemovedDirectory>>);

#[derive(Debug)]
pub(crate) struct RemovedDirectory {
    pub(crate) attributes: Attributes,
    /// The extended attributes that were set after the removal.
    pub(crate) xattrs: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl RemovedDirectories {
    /// Adds a directory if `is_held` returns true. That is evaluated under the lock, so that a concurrent [`Self::forget`] comes later.
    pub(crate) fn insert(&self, attributes: Attributes, is_held: impl FnOnce(InodeId) -> bool) {
        let mut directories = self.lock();
        if is_held(attributes.inode) {
            let attributes = Attributes { links: 0, ..attributes };
            directories.insert(attributes.inode, RemovedDirectory { attributes, xattrs: BTreeMap::new() });
        }
    }

    pub(crate) fn forget(&self, inode: InodeId) {
        self.lock().remove(&inode);
    }

    /// Calls `access` if the inode is a removed directory.
    pub(crate) fn with_directory<T>(
        &self,
        inode: InodeId,
        access: impl FnOnce(&mut RemovedDirectory) -> T,
    ) -> Option<T> {
        self.lock().get_mut(&inode).map(access)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<InodeId, RemovedDirectory>> {
        self.0.lock()
    }
}

impl RemovedDirectory {
    /// Applies a change that the kernel has authorized.
    pub(crate) fn change(&mut self, change: &AttrChange) -> Attributes {
        let attributes = &mut self.attributes;
        let now = Timestamp::from(SystemTime::now());
        attributes.mode = change.mode.unwrap_or(attributes.mode);
        attributes.uid = change.uid.unwrap_or(attributes.uid);
        attributes.gid = change.gid.unwrap_or(attributes.gid);
        attributes.atime = if change.atime_now { now } else { change.atime.unwrap_or(attributes.atime) };
        attributes.mtime = if change.mtime_now { now } else { change.mtime.unwrap_or(attributes.mtime) };
        attributes.ctime = now;
        attributes.clone()
    }

    pub(crate) fn set_xattr(&mut self, name: &[u8], value: &[u8], mode: XattrMode) -> Result<(), Errno> {
        let others = self.xattrs.iter().filter(|(other, _)| *other != name);
        let used: usize = others.map(|(name, value)| name.len() + value.len()).sum();
        match (mode, self.xattrs.contains_key(name)) {
            // An access control list would have to change the mode too.
            _ if name.starts_with(b"system.") => Err(Errno::EOPNOTSUPP),
            (XattrMode::Create, true) => Err(Errno::EEXIST),
            (XattrMode::Replace, false) => Err(Errno::ENODATA),
            _ if used + name.len() + value.len() > MAX_XATTR_BYTES => Err(Errno::ENOSPC),
            _ => {
                self.xattrs.insert(name.to_vec(), value.to_vec());
                Ok(())
            }
        }
    }
}
