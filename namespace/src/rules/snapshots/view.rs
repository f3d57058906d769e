//! A snapshot as a complete, consistent state, on which the ordinary queries run.
//!
//! It hides every inode outside the snapshot, and places the snapshot's directory below an otherwise empty root.

use std::cell::RefCell;
use std::collections::BTreeSet;

use types::{ByteSize, InodeId, SnapshotId, Timestamp};

use crate::model::{
    DirectoryRow, EntryRef, ExtentRow, FileData, InodeBody, InodeRow, LinkRow, Outcome, OwnerAndMode, Page, Right, Row,
    Rows, View, ViewError, codec, key,
};
use crate::rules::access::{self, AccessContext};
use crate::rules::home::InodeLocation;
use crate::rules::snapshots::past::{PRESENT, Past};
use crate::rules::{resolve, snapshots};

/// The name of the snapshot's directory in the artificial root.
const TOP_NAME: &[u8] = types::SNAPSHOT_DIRECTORY.as_bytes();
/// The artificial root can be traversed by all users, but not listed.
const ROOT_OWNERSHIP: OwnerAndMode = OwnerAndMode { uid: 0, gid: 0, mode: 0o111, umask: None };
/// The rights to list a directory with the attributes of its entries.
const LIST: u32 = Right::Read.bit() | Right::Search.bit();

/// The read-only state of one snapshot.
pub struct SnapshotView<'a> {
    past: Past<'a>,
    top: InodeRow,
    /// The directories that have passed [`Self::check_listable`]. A view serves one caller.
    listable: RefCell<BTreeSet<InodeId>>,
}

impl std::fmt::Debug for SnapshotView<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SnapshotView").field("directory", &self.top.inode).finish_non_exhaustive()
    }
}

impl<'a> SnapshotView<'a> {
    /// Opens a snapshot for a caller who may search its directory at present. Queries check the past rights below it.
    pub fn open(
        view: &'a dyn View,
        caller: AccessContext<'_>,
        directory: InodeId,
        snapshot: SnapshotId,
    ) -> Outcome<Self> {
        let row = snapshots::require(view, directory, snapshot)?;
        caller.check_ancestors(view, directory)?;
        Ok(Self { past: Past::new(view, directory, snapshot), top: row.top, listable: RefCell::default() })
    }

    /// Shows the present content of a directory in the same way.
    pub(crate) fn present(view: &'a dyn View, caller: AccessContext<'_>, directory: InodeId) -> Outcome<Self> {
        resolve::base_directory(view, caller, directory)?;
        let (top, _) = access::directory_entry(view, directory)?;
        Ok(Self { past: Past::new(view, directory, PRESENT), top, listable: RefCell::default() })
    }

    pub(crate) fn inode(&self, inode: InodeId) -> Result<Option<(EntryRef, InodeRow)>, ViewError> {
        let slot = match self.past.name_of_file(inode)? {
            Some(slot) => Some(slot),
            None if !self.past.contains_directory(inode)? => None,
            None => self.directory(inode)?.map(|row| EntryRef { directory: row.parent, name: row.name }),
        };
        let Some(slot) = slot else { return Ok(None) };
        Ok(self.entry(slot.directory, &slot.name)?.map(|row| (slot, row)))
    }

    /// Returns the rows of the snapshot with the history of its buckets, which ordinary queries do not see.
    pub(crate) const fn with_history(&self) -> &Past<'a> {
        &self.past
    }

    pub(crate) fn is_top(&self, inode: InodeId) -> bool {
        inode == self.top.inode
    }

    pub(crate) fn contains_directory(&self, directory: InodeId) -> Result<bool, ViewError> {
        self.past.contains_directory(directory)
    }

    /// Returns the path of an entry relative to the snapshot's directory, without a leading slash.
    pub(crate) fn relative_path(&self, slot: &EntryRef) -> Result<Vec<u8>, ViewError> {
        if *slot == self.top_slot() {
            return Ok(Vec::new());
        }
        let mut names = vec![slot.name.clone()];
        let mut at = slot.directory;
        while at != self.top.inode {
            let row: DirectoryRow = self.past.require(&key::directory(at))?;
            names.push(row.name);
            at = row.parent;
        }
        names.reverse();
        Ok(names.join(&b'/'))
    }

    /// Refuses unless the caller may list one of its directories and those above it, or could grant itself that right.
    ///
    /// The error names the topmost directory that fails, so it reveals no name.
    pub(crate) fn check_listable(&self, caller: AccessContext<'_>, directory: InodeId) -> Outcome<()> {
        if caller.is_superuser() {
            return Ok(());
        }
        let mut passed = Vec::new();
        let mut refused = None;
        let mut at = directory;
        while !self.listable.borrow().contains(&at) {
            let (row, parent) = access::directory_entry(self, at)?;
            if !caller.owns(&row) && caller.check_all(&row, LIST, String::new).is_err() {
                refused = Some(row);
            }
            passed.push(at);
            if self.is_top(at) {
                break;
            }
            at = parent;
        }
        let Some(row) = refused else {
            self.listable.borrow_mut().extend(passed);
            return Ok(());
        };
        let DirectoryRow { parent, name, .. } = self.require(&key::directory(row.inode))?;
        let below = self.relative_path(&EntryRef { directory: parent, name })?;
        let top = resolve::path_of(self.past.present(), self.top.inode)?;
        let place = || format!("{}/{}", top.trim_end_matches('/'), String::from_utf8_lossy(&below));
        Ok(caller.check_all(&row, LIST, place)?)
    }

    /// Refuses unless the caller may know the path of an entry.
    pub(crate) fn check_visible(&self, caller: AccessContext<'_>, slot: &EntryRef) -> Outcome<()> {
        if *slot == self.top_slot() { Ok(()) } else { self.check_listable(caller, slot.directory) }
    }

    fn top_slot(&self) -> EntryRef {
        match self.top.inode {
            InodeId::ROOT => EntryRef::root(),
            _ => EntryRef { directory: InodeId::ROOT, name: TOP_NAME.to_vec() },
        }
    }

    fn directory_row(&self, inode: InodeId) -> Result<Option<Vec<u8>>, ViewError> {
        let slot = match inode {
            _ if inode == self.top.inode => self.top_slot(),
            InodeId::ROOT => EntryRef::root(),
            _ if self.past.contains_directory(inode)? => return self.past.get(&key::directory(inode)),
            _ => return Ok(None),
        };
        let top: DirectoryRow = self.past.require(&key::directory(self.top.inode))?;
        Ok(Some(codec::encode(&DirectoryRow { parent: slot.directory, name: slot.name, ..top })))
    }

    fn entry_row(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ViewError> {
        let slot = EntryRef { directory: key::owner_of(key)?, name: key::name_of(key)?.to_vec() };
        Ok(if slot == self.top_slot() {
            Some(codec::encode(&self.top))
        } else if slot == EntryRef::root() {
            Some(codec::encode(&InodeRow::new(InodeId::ROOT, ROOT_OWNERSHIP, Timestamp::EPOCH, InodeBody::Directory)))
        } else if self.past.contains_directory(slot.directory)? {
            self.past.get(key)?
        } else {
            None
        })
    }

    /// Gives the extent of a block that was open the length that was visible. Returns `None` if nothing was.
    fn close_extent(&self, (key, value): Row) -> Result<Option<Row>, ViewError> {
        let extent: ExtentRow = codec::decode(&key, &value)?;
        if extent.length != ByteSize::ZERO {
            return Ok(Some((key, value)));
        }
        let (_, row) = InodeLocation::require(self, key::owner_of(&key)?)?;
        let file = row.require_file()?;
        let length = ByteSize::new(file.length.get().saturating_sub(key::offset_of(&key)?));
        let is_visible = length > ByteSize::ZERO && matches!(file.data, FileData::Blocks { .. });
        Ok(is_visible.then(|| (key, codec::encode(&ExtentRow { length, ..extent }))))
    }
}

impl View for SnapshotView<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ViewError> {
        match key.first() {
            Some(b'd') => self.directory_row(key::owner_of(key)?),
            Some(b'n') => self.entry_row(key),
            Some(b'i') => {
                let slot = self.past.name_of_file(key::owner_of(key)?)?;
                Ok(slot.map(|slot| codec::encode(&LinkRow { parent: slot.directory, name: slot.name })))
            }
            Some(b'h') if self.past.name_of_file(key::owner_of(key)?)?.is_none() => Ok(None),
            // Leases belong to the present, and so does the content of noncurrent versions.
            Some(b'l' | b'y') => Ok(None),
            _ => self.past.get(key),
        }
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Page, ViewError> {
        match from.first() {
            Some(b'n') if !self.past.contains_directory(key::owner_of(from)?)? => Ok(Page::new()),
            Some(b'y') => Ok(Page::new()),
            Some(b'e') => {
                let extents = self.past.scan(from, to, limit)?.into_iter();
                extents.filter_map(|row| self.close_extent(row).transpose()).collect()
            }
            _ => self.past.scan(from, to, limit),
        }
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Row>, ViewError> {
        match self.past.last(from, to)? {
            Some((key, value)) if from.first() == Some(&b'e') => match self.close_extent((key.clone(), value))? {
                // Only the last extent of a file can be open.
                None => self.past.last(from, &key),
                closed => Ok(closed),
            },
            found => Ok(found),
        }
    }
}
