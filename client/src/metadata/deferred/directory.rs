//! The cached names of one directory.

use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use types::InodeId;

/// The approximate memory of a cached name and its inode.
pub(super) const ENTRY_BYTES: usize = 512;
/// The approximate memory of a trimmed name.
const HASH_BYTES: usize = 16;
/// The maximum number of entries of a delegated directory that is read completely if lookups keep missing.
const MAX_LISTED: u64 = 1 << 16;
/// The number of lookup misses that trigger reading one page.
const MISSES_PER_PAGE: u32 = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Dentry {
    Absent,
    /// The name refers to this inode, which may have been evicted.
    Inode(InodeId),
    /// The name is not cached, or its inode is not covered.
    Unknown,
}

#[derive(Debug)]
pub(super) struct CachedDirectory {
    /// The parent; `None` for the delegated directory itself.
    pub(super) parent: Option<InodeId>,
    names: BTreeMap<Vec<u8>, Dentry>,
    /// Hashes of names that were dropped to save memory. With them, a new name needs no lookup however large the directory gets.
    trimmed_hashes: HashSet<u64>,
    /// Whether all other names are known to be absent.
    is_complete: bool,
    /// While the directory is read in pages, `names` has all entries up to this one.
    cursor: Option<Vec<u8>>,
    misses: u32,
}

impl CachedDirectory {
    /// Creates a directory of which no name is known. `entries` is its length, if that is known.
    pub(super) fn new(parent: Option<InodeId>, entries: Option<u64>) -> Self {
        let cursor = entries.filter(|entries| (1..=MAX_LISTED).contains(entries)).map(|_| Vec::new());
        let is_complete = entries == Some(0);
        Self { parent, names: BTreeMap::new(), trimmed_hashes: HashSet::new(), is_complete, cursor, misses: 0 }
    }

    pub(super) const fn is_listing(&self) -> bool {
        self.cursor.is_some()
    }

    /// Counts a lookup of an unknown name. If a page is due, returns the name after which it begins.
    pub(super) fn count_miss(&mut self) -> Option<Vec<u8>> {
        self.misses = (self.misses + 1) % MISSES_PER_PAGE;
        self.cursor.as_ref().filter(|_| self.misses == 0).cloned()
    }

    /// Records that the entries following `after` are cached: up to `last` if there are `more`, and otherwise to the
    /// end.
    pub(super) fn record_page(&mut self, after: &[u8], last: &[u8], more: bool) {
        if after > self.cursor.as_deref().unwrap_or_default() {
            return;
        }
        if !more {
            self.is_complete = true;
            self.cursor = None;
        } else if let Some(cursor) = self.cursor.as_mut().filter(|cursor| cursor.as_slice() < last) {
            *cursor = last.to_vec();
        }
    }

    pub(super) fn get(&self, name: &[u8]) -> Dentry {
        self.names.get(name).copied().unwrap_or_else(|| self.default_dentry(name))
    }

    fn default_dentry(&self, name: &[u8]) -> Dentry {
        if self.is_complete && !self.trimmed_hashes.contains(&hash(name)) { Dentry::Absent } else { Dentry::Unknown }
    }

    /// Sets the entry of a name, and returns whether the map has grown.
    pub(super) fn set(&mut self, name: &[u8], dentry: Dentry) -> bool {
        if dentry == Dentry::Absent && self.default_dentry(name) == Dentry::Absent {
            self.names.remove(name);
            return false;
        }
        self.names.insert(name.to_vec(), dentry).is_none()
    }

    /// Returns all names, or `None` if the directory may have others.
    pub(super) fn all_names(&self) -> Option<&BTreeMap<Vec<u8>, Dentry>> {
        (self.is_complete && self.trimmed_hashes.is_empty()).then_some(&self.names)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all_names().is_some_and(|names| names.values().all(|dentry| *dentry == Dentry::Absent))
    }

    pub(super) fn inodes(&self) -> impl Iterator<Item = InodeId> {
        self.names.values().filter_map(|dentry| if let Dentry::Inode(inode) = dentry { Some(*inode) } else { None })
    }

    /// Drops all names that do not refer to `retained_inodes`. Returns the remaining memory in bytes.
    pub(super) fn trim(&mut self, retained_inodes: &HashSet<InodeId>) -> usize {
        self.cursor = None;
        self.names.retain(|name, dentry| {
            let is_kept = matches!(dentry, Dentry::Inode(inode) if retained_inodes.contains(inode));
            if !is_kept && self.is_complete {
                self.trimmed_hashes.insert(hash(name));
            }
            is_kept
        });
        self.names.len() * ENTRY_BYTES + self.trimmed_hashes.len() * HASH_BYTES
    }
}

/// Hashes a trimmed name. A collision only costs a lookup.
fn hash(name: &[u8]) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trimmed_name_is_unknown_and_new_name_is_absent() {
        let mut directory = CachedDirectory::new(None, Some(0));
        let [file, subdirectory] = [5, 6].map(InodeId::new);
        directory.set(b"file", Dentry::Inode(file));
        directory.set(b"kept", Dentry::Inode(subdirectory));
        assert_eq!(directory.trim(&[subdirectory].into()), ENTRY_BYTES + HASH_BYTES);
        let dentries = [b"file", b"kept", b"none"].map(|name| directory.get(name));
        assert_eq!(dentries, [Dentry::Unknown, Dentry::Inode(subdirectory), Dentry::Absent]);
        directory.set(b"kept", Dentry::Absent);
        assert!(!directory.is_empty() && directory.all_names().is_none());
        directory.set(b"file", Dentry::Absent);
        assert_eq!(directory.get(b"file"), Dentry::Absent);
    }

    #[test]
    fn only_contiguous_pages_complete_a_directory() {
        let mut directory = CachedDirectory::new(None, Some(2500));
        let due_pages =
            |directory: &mut CachedDirectory| (0..MISSES_PER_PAGE).filter_map(|_| directory.count_miss()).collect();
        directory.record_page(b"", b"f", true);
        directory.record_page(b"g", b"z", false);
        let pages: Vec<_> = due_pages(&mut directory);
        assert_eq!((pages, directory.get(b"x")), (vec![b"f".to_vec()], Dentry::Unknown));
        directory.record_page(b"f", b"z", false);
        assert_eq!((due_pages(&mut directory), directory.get(b"x")), (Vec::new(), Dentry::Absent));
    }

    #[test]
    fn trimming_discards_the_pages_read_so_far() {
        let mut directory = CachedDirectory::new(None, Some(1500));
        directory.set(b"f", Dentry::Inode(InodeId::new(5)));
        directory.record_page(b"", b"f", true);
        directory.trim(&HashSet::new());
        directory.record_page(b"f", b"z", false);
        assert_eq!(directory.get(b"f"), Dentry::Unknown);
    }
}
