//! The cached names of one directory.

use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use types::InodeId;

/// Of a name and its node, and of a name that is trimmed, roughly.
pub(super) const ENTRY_BYTES: usize = 512;
const HASH_BYTES: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Dentry {
    Absent,
    /// Its node is missing if that was evicted.
    Inode(InodeId),
    /// Or not covered.
    Unknown,
}

#[derive(Debug)]
pub(super) struct Directory {
    /// None for the delegated one.
    pub(super) parent: Option<InodeId>,
    names: BTreeMap<Vec<u8>, Dentry>,
    /// Hashes of names that were dropped to save memory. With them, a new name needs no lookup however large the directory gets.
    trimmed: HashSet<u64>,
    /// All other names are absent.
    pub(super) is_complete: bool,
}

impl Directory {
    pub(super) fn new(parent: Option<InodeId>, is_complete: bool) -> Self {
        Self { parent, names: BTreeMap::new(), trimmed: HashSet::new(), is_complete }
    }

    pub(super) fn get(&self, name: &[u8]) -> Dentry {
        self.names.get(name).copied().unwrap_or_else(|| self.default_of(name))
    }

    fn default_of(&self, name: &[u8]) -> Dentry {
        if self.is_complete && !self.trimmed.contains(&hash(name)) { Dentry::Absent } else { Dentry::Unknown }
    }

    /// Returns whether that takes more memory.
    pub(super) fn set(&mut self, name: &[u8], dentry: Dentry) -> bool {
        if dentry == Dentry::Absent && self.default_of(name) == Dentry::Absent {
            self.names.remove(name);
            return false;
        }
        self.names.insert(name.to_vec(), dentry).is_none()
    }

    /// Returns the names, if no other may exist.
    pub(super) fn all_names(&self) -> Option<&BTreeMap<Vec<u8>, Dentry>> {
        (self.is_complete && self.trimmed.is_empty()).then_some(&self.names)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all_names().is_some_and(|names| names.values().all(|dentry| *dentry == Dentry::Absent))
    }

    pub(super) fn inodes(&self) -> impl Iterator<Item = InodeId> {
        self.names.values().filter_map(|dentry| if let Dentry::Inode(inode) = dentry { Some(*inode) } else { None })
    }

    /// Drops the names of all but some inodes. Returns the memory that the directory takes afterwards.
    pub(super) fn trim(&mut self, kept: &HashSet<InodeId>) -> usize {
        self.names.retain(|name, dentry| {
            let is_kept = matches!(dentry, Dentry::Inode(inode) if kept.contains(inode));
            if !is_kept && self.is_complete {
                self.trimmed.insert(hash(name));
            }
            is_kept
        });
        self.names.len() * ENTRY_BYTES + self.trimmed.len() * HASH_BYTES
    }
}

/// A collision costs a lookup.
fn hash(name: &[u8]) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trimmed_name_is_unknown_and_a_new_one_is_still_absent() {
        let (mut directory, [file, subdirectory]) = (Directory::new(None, true), [5, 6].map(InodeId::new));
        directory.set(b"file", Dentry::Inode(file));
        directory.set(b"kept", Dentry::Inode(subdirectory));
        assert_eq!(directory.trim(&[subdirectory].into()), ENTRY_BYTES + HASH_BYTES);
        let found = [b"file", b"kept", b"none"].map(|name| directory.get(name));
        assert_eq!(found, [Dentry::Unknown, Dentry::Inode(subdirectory), Dentry::Absent]);
        directory.set(b"kept", Dentry::Absent);
        assert!(!directory.is_empty() && directory.all_names().is_none());
        directory.set(b"file", Dentry::Absent);
        assert_eq!(directory.get(b"file"), Dentry::Absent);
    }
}
