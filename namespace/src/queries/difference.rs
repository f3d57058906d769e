//! The difference between two snapshots of a directory, or between one and the present.
//!
//! Every row that differs is in the index of a snapshot between the two, so the cost depends on the changes and not on the size of the
//! tree. Only entries of directories that are in both states are compared: a directory that came or went is one change.
//!
//! A difference is refused if it would show a name that the caller cannot list. Omitting the change would make a restore or a mirror
//! report a success that it has not had.

use std::collections::BTreeSet;

use types::{InodeId, SnapshotId, Timestamp};

use crate::model::key::KeyRange;
use crate::model::{
    Attributes, EntryRef, InodeBody, InodeRow, Outcome, PathRef, QueryError, Rows, View, ViewError, inode_state, key,
};
use crate::queries::files;
use crate::rules::access::AccessContext;
use crate::rules::delegations;
use crate::rules::snapshots::past::PRESENT;
use crate::rules::snapshots::view::SnapshotView;
use crate::rules::snapshots::{self, SnapshotDirectory};

/// Keys that one answer compares.
pub(super) const PAGE: usize = if cfg!(test) { 3 } else { 512 };
/// An answer ends when its paths have this many bytes.
const PAGE_BYTES: usize = 512 << 10;
/// The rows whose changes show every difference. A change of extents also changes the row of their file.
const TAGS: [&[u8]; 4] = [b"d", b"h", b"n", b"x"];

/// One entry that differs. The same inode on both sides was modified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EntryChange {
    /// The directory of the entry, which is in both states, or [`InodeId::NONE`] for a modified inode.
    pub directory: InodeId,
    pub before: Option<ChangedEntry>,
    pub after: Option<ChangedEntry>,
}

/// One side of an [`EntryChange`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangedEntry {
    /// Relative to the directory of the snapshots.
    pub path: Vec<u8>,
    pub attributes: Attributes,
    /// Set if the inode has one name in each state, and they differ.
    pub renamed: Option<RenamedEntry>,
}

/// The name that a renamed inode has in the other state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RenamedEntry {
    pub path: Vec<u8>,
    /// Whether that name has a change of its own in the difference.
    pub is_listed: bool,
    /// Whether a file's content or attributes differ too.
    pub is_modified: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DifferencePage {
    pub changes: Vec<EntryChange>,
    /// The position after which the next page begins, if there is one.
    pub resume: Option<Vec<u8>>,
}

/// Returns one page of the changes from one snapshot to another, or to the present. Requires the owner of the directory.
pub fn difference(
    view: &dyn View,
    caller: AccessContext<'_>,
    directory: InodeId,
    snapshots: (SnapshotId, Option<SnapshotId>),
    after: &[u8],
) -> Result<DifferencePage, QueryError> {
    compare(view, caller, directory, snapshots, after, false)
}

/// Returns a page as [`difference`] does. A file is also modified if it has become a version, or if its lock has changed.
pub fn difference_with_versions(
    view: &dyn View,
    caller: AccessContext<'_>,
    directory: InodeId,
    snapshots: (SnapshotId, Option<SnapshotId>),
    after: &[u8],
) -> Result<DifferencePage, QueryError> {
    compare(view, caller, directory, snapshots, after, true)
}

fn compare(
    view: &dyn View,
    caller: AccessContext<'_>,
    directory: InodeId,
    (from, to): (SnapshotId, Option<SnapshotId>),
    after: &[u8],
    with_versions: bool,
) -> Result<DifferencePage, QueryError> {
    snapshots::require(view, directory, from)?;
    SnapshotDirectory::of_owner(view, caller, &PathRef { base: directory, path: Vec::new() })?;
    let before = SnapshotView::open(view, caller, directory, from)?;
    let comparison = match to {
        Some(to) => {
            Comparison { caller, with_versions, before, after: SnapshotView::open(view, caller, directory, to)? }
        }
        None => {
            // Reading their rows makes the query wait for the changes that holders have deferred.
            for delegation in delegations::below(view, directory)? {
                view.directory(delegation.directory)?;
            }
            Comparison { caller, with_versions, before, after: SnapshotView::present(view, caller, directory)? }
        }
    };
    let to = to.unwrap_or(PRESENT);
    let keys = changed_keys(view, directory, (from, to), &TAGS, &comparison.position(after)?)?;
    let mut page = DifferencePage { changes: Vec::new(), resume: None };
    let mut bytes = 0;
    for (count, key) in (1..).zip(keys) {
        let position = comparison.position(&key)?;
        if let Some(change) = comparison.change(&key)? {
            let sides = change.before.iter().chain(&change.after);
            bytes += sides.map(|side| side.size()).sum::<usize>();
            page.changes.push(change);
        }
        if count == PAGE || bytes >= PAGE_BYTES {
            page.resume = Some(position);
            break;
        }
    }
    Ok(page)
}

impl ChangedEntry {
    fn size(&self) -> usize {
        let other = self.renamed.as_ref().map_or(0, |renamed| renamed.path.len());
        self.path.len() + other + self.attributes.target.as_ref().map_or(0, Vec::len)
    }
}

/// Returns the first [`PAGE`] keys after `after` that begin with one of the prefixes, and whose rows may differ between two snapshots.
pub(super) fn changed_keys(
    view: &dyn View,
    directory: InodeId,
    (from, to): (SnapshotId, SnapshotId),
    prefixes: &[&[u8]],
    after: &[u8],
) -> Result<BTreeSet<Vec<u8>>, ViewError> {
    let between = KeyRange { from: key::snapshot(directory, from.min(to)), to: key::snapshot(directory, from.max(to)) };
    let mut keys: BTreeSet<Vec<u8>> = BTreeSet::new();
    for (snapshot_key, _) in view.page(&between, usize::MAX)? {
        let snapshot = SnapshotId::new(key::inode_of_session(&snapshot_key)?.get());
        for prefix in prefixes {
            let mut range = key::snapshot_index_with(snapshot, prefix).after(key::snapshot_index(snapshot, after));
            if let Some(last) = keys.last().filter(|_| keys.len() == PAGE) {
                range.to = range.to.min(key::snapshot_index(snapshot, last));
            }
            for (index_key, _) in view.page(&range, PAGE)? {
                keys.insert(key::indexed_key(&index_key)?.to_vec());
                if keys.len() > PAGE {
                    keys.pop_last();
                }
            }
        }
    }
    Ok(keys)
}

struct Comparison<'a> {
    caller: AccessContext<'a>,
    with_versions: bool,
    before: SnapshotView<'a>,
    after: SnapshotView<'a>,
}

impl Comparison<'_> {
    /// Returns the position after a key, in a form that neither contains a hidden name nor lets the caller search for one.
    fn position(&self, key: &[u8]) -> Outcome<Vec<u8>> {
        let has_name = matches!(key, [b'n' | b'x', rest @ ..] if rest.len() > size_of::<u64>());
        if !has_name || self.caller.is_superuser() {
            return Ok(key.to_vec());
        }
        let owner = key::owner_of(key)?;
        let (Some((old, row)), Some((new, _))) = (self.before.inode(owner)?, self.after.inode(owner)?) else {
            // No row of this inode is compared, so all of them are skipped.
            return Ok([&key[..1], &owner.get().saturating_add(1).to_be_bytes()].concat());
        };
        for (view, slot) in [(&self.before, old), (&self.after, new)] {
            match key[0] == b'n' && row.body == InodeBody::Directory {
                true => view.check_listable(self.caller, owner)?,
                false => view.check_visible(self.caller, &slot)?,
            }
        }
        Ok(key.to_vec())
    }

    /// A modification can show in several rows. It is reported for the first of these that differs: the row of a directory, the row of
    /// the inode, a long attribute.
    fn change(&self, key: &[u8]) -> Outcome<Option<EntryChange>> {
        let owner = key::owner_of(key)?;
        if key[0] == b'n' {
            return self.entry_change(&EntryRef { directory: owner, name: key::name_of(key)?.to_vec() });
        }
        let (Some(old), Some(new)) = (self.before.inode(owner)?, self.after.inode(owner)?) else { return Ok(None) };
        let is_modified = match key[0] {
            // The directory of the snapshots has no entry that could differ.
            b'd' => self.directories_differ(&old.1)? || (self.before.is_top(owner) && rows_differ(&old.1, &new.1)),
            b'h' => old.1.names.is_some() && new.1.names.is_some() && rows_differ(&old.1, &new.1),
            _ => {
                !self.directories_differ(&old.1)?
                    && !rows_differ(&old.1, &new.1)
                    && self.before.get(key)? != self.after.get(key)?
            }
        };
        is_modified.then(|| self.modified(&old, &new)).transpose()
    }

    fn entry_change(&self, slot: &EntryRef) -> Outcome<Option<EntryChange>> {
        if !self.before.contains_directory(slot.directory)? || !self.after.contains_directory(slot.directory)? {
            return Ok(None);
        }
        match (self.before.entry(slot.directory, &slot.name)?, self.after.entry(slot.directory, &slot.name)?) {
            (None, None) => Ok(None),
            (Some(old), Some(new)) if old.inode == new.inode => {
                let is_shared = old.names.is_some() && new.names.is_some();
                let differs = rows_differ(&old, &new) || (self.with_versions && old.version != new.version);
                let is_modified = !is_shared && differs && !self.directories_differ(&old)?;
                is_modified.then(|| self.modified(&(slot.clone(), old), &(slot.clone(), new))).transpose()
            }
            (old, new) => Ok(Some(EntryChange {
                directory: slot.directory,
                before: old.map(|row| self.moved(&self.before, &self.after, slot, &row)).transpose()?,
                after: new.map(|row| self.moved(&self.after, &self.before, slot, &row)).transpose()?,
            })),
        }
    }

    fn directories_differ(&self, row: &InodeRow) -> Result<bool, ViewError> {
        let state = |view: &SnapshotView<'_>| Ok(view.directory_of(row)?.as_ref().map(inode_state::of_directory));
        Ok(state(&self.before)? != state(&self.after)?)
    }

    fn modified(&self, old: &(EntryRef, InodeRow), new: &(EntryRef, InodeRow)) -> Outcome<EntryChange> {
        let before = self.side(&self.before, &old.0, &old.1)?;
        let after = self.side(&self.after, &new.0, &new.1)?;
        Ok(EntryChange { directory: InodeId::NONE, before: Some(before), after: Some(after) })
    }

    fn path(&self, view: &SnapshotView<'_>, slot: &EntryRef) -> Outcome<Vec<u8>> {
        view.check_visible(self.caller, slot)?;
        Ok(view.relative_path(slot)?)
    }

    fn side(&self, view: &SnapshotView<'_>, slot: &EntryRef, row: &InodeRow) -> Outcome<ChangedEntry> {
        Ok(ChangedEntry { path: self.path(view, slot)?, attributes: files::attributes(view, row)?, renamed: None })
    }

    /// Describes an entry that only one state has, with the name of its inode in the other.
    fn moved(
        &self,
        own: &SnapshotView<'_>,
        other: &SnapshotView<'_>,
        slot: &EntryRef,
        row: &InodeRow,
    ) -> Outcome<ChangedEntry> {
        let mut entry = self.side(own, slot, row)?;
        if let Some((other_home, mut other_row)) =
            other.inode(row.inode)?.filter(|(_, other)| other.links() == 1 && row.links() == 1)
        {
            let mut row = row.clone();
            [&mut row, &mut other_row].into_iter().for_each(|row| row.set_ctime(Timestamp::EPOCH));
            let is_modified = row.body != InodeBody::Directory && rows_differ(&row, &other_row);
            let path = self.path(other, &other_home)?;
            let is_listed = own.contains_directory(other_home.directory)?;
            entry.renamed = Some(RenamedEntry { path, is_listed, is_modified });
        }
        Ok(entry)
    }
}

fn rows_differ(old: &InodeRow, new: &InodeRow) -> bool {
    inode_state::of_inode(old) != inode_state::of_inode(new)
}
