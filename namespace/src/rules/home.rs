//! Locates the row of an inode and writes it back.
//!
//! 1. An inode with one name is stored in its entry. Its `i` row, or `d` row for a directory, leads from its number to
//!    the entry.
//! 2. An inode with several names or none has a shared row (`h`) with its link count. It stays there if only one name
//!    remains.
//! 3. A file counts toward the usage of one directory: the one in its `i` row.

use types::InodeId;

use crate::model::{EntryRef, InodeRow, Rows, View, ViewError};
use crate::rules::transaction::Transaction;

/// The place where the row of an inode is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum InodeLocation {
    /// The entry of its only name.
    Entry(EntryRef),
    /// A shared row (`h`).
    Shared,
}

impl InodeLocation {
    /// Returns the location of a row that was found under `slot`.
    pub(crate) fn at(slot: &EntryRef, row: &InodeRow) -> Self {
        if row.names.is_some() { Self::Shared } else { Self::Entry(slot.clone()) }
    }

    /// Looks up an inode by number, even in a removed subtree.
    pub(crate) fn find(view: &dyn View, inode: InodeId) -> Result<Option<(Self, InodeRow)>, ViewError> {
        let slot = match view.link(inode)? {
            Some(link) => Some(EntryRef { directory: link.parent, name: link.name }),
            None => view.directory(inode)?.map(|row| EntryRef { directory: row.parent, name: row.name }),
        };
        let Some(slot) = slot else {
            return Ok(view.shared(inode)?.map(|row| (Self::Shared, row)));
        };
        let row = view.entry(slot.directory, &slot.name)?;
        Ok(row.map(|row| (Self::at(&slot, &row), row)))
    }

    /// Looks up an inode that another row refers to. A missing inode is reported as damage.
    pub(crate) fn require(view: &dyn View, inode: InodeId) -> Result<(Self, InodeRow), ViewError> {
        let missing = || ViewError::Row { key: inode.to_string(), reason: "the inode has no row".to_owned() };
        Self::find(view, inode)?.ok_or_else(missing)
    }

    pub(crate) fn put(&self, txn: &mut Transaction<'_>, row: &InodeRow) {
        match self {
            Self::Entry(slot) => txn.put_entry(slot.directory, &slot.name, row),
            Self::Shared => txn.put_shared(row),
        }
    }

    /// Returns the counting directory of the file (invariant 3), or `None` if it has no name.
    pub(crate) fn counted_in(&self, view: &dyn View, inode: InodeId) -> Result<Option<InodeId>, ViewError> {
        match self {
            Self::Entry(slot) => Ok(Some(slot.directory)),
            Self::Shared => Ok(view.link(inode)?.map(|link| link.parent)),
        }
    }
}
