//! Finds the delegations that conflict with an operation. They are derived from the rows that it reads and writes, so a
//! new operation cannot omit the check.
//!
//! 1. An operation conflicts with the delegation of a directory whose row or entries it reads. Every access to a
//!    descendant does so: a path lookup reads entries, and a lookup by inode reads the rows of all ancestors.
//! 2. A command conflicts with all delegations below a directory that it moves or removes, or whose rights, quota or policy it changes.
//!    From level 3 on, the same holds if it nearly fills the quota, changes its versioning or takes a snapshot of it.
//! 3. An operation conflicts with the write journal of a file whose row it reads.
//! 4. A session does not conflict with itself, except that a snapshot waits for all journals below its directory.

use std::cell::RefCell;
use std::collections::BTreeSet;

use types::{ClusterLevel, InodeId, SessionId};

use crate::model::{
    Delegation, DirectoryRow, EntryRow, InodeBody, InodeRow, Page, Row, RowWrite, Rows, View, ViewError, codec, key,
};
use crate::rules::{delegations, journals};

/// The level from which a command that nearly fills a quota waits for the delegations below it.
const RECALLS_AT_TIGHT_QUOTA: ClusterLevel = ClusterLevel::new(3);

/// A view that records which directories and files one operation reads.
#[derive(Debug)]
pub struct DelegationGuard<'a> {
    view: &'a dyn View,
    /// The directories that were read, or `None` if no delegation can conflict.
    read_directories: Option<RefCell<BTreeSet<InodeId>>>,
    /// The inodes whose rows were read. `None` while there are no journals.
    read_files: Option<RefCell<BTreeSet<InodeId>>>,
}

impl<'a> DelegationGuard<'a> {
    pub fn new(view: &'a dyn View) -> Result<Self, ViewError> {
        let (delegations, journals) =
            view.system()?.map_or((None, None), |system| (system.delegations, system.journals));
        Ok(Self {
            view,
            read_directories: delegations.map(|_| RefCell::default()),
            read_files: journals.map(|_| RefCell::default()),
        })
    }

    /// Returns a guard that never reports a conflict.
    pub(crate) const fn disabled(view: &'a dyn View) -> Self {
        Self { view, read_directories: None, read_files: None }
    }

    /// Returns the delegations that must end before the result of the operation counts.
    pub fn conflicts(self, session: Option<SessionId>, writes: &[RowWrite]) -> Result<Vec<Delegation>, ViewError> {
        let mut conflicts = self.read_directories.map_or_else(
            || Ok(BTreeSet::new()),
            |read_directories| directory_conflicts(self.view, read_directories.into_inner(), writes),
        )?;
        if let Some(read_files) = &self.read_files {
            conflicts.extend(journals::of_files(self.view, &read_files.borrow())?);
        }
        conflicts.retain(|delegation| Some(delegation.session) != session);
        for RowWrite { key, value } in writes.iter().filter(|_| self.read_files.is_some()) {
            if key.first() == Some(&b'=') && value.is_some() {
                conflicts.extend(journals::in_subtree(self.view, key::owner_of(key)?)?);
            }
        }
        Ok(conflicts.into_iter().collect())
    }

    /// Records the inode of a row. A damaged row fails the operation that decodes it.
    fn record_file(&self, key: &[u8], value: &[u8]) {
        let Some(read_files) = &self.read_files else { return };
        read_files.borrow_mut().extend(match key.first() {
            Some(b'n') => codec::decode(key, value).ok().as_ref().map(EntryRow::inode),
            Some(b'h') => key::owner_of(key).ok(),
            _ => None,
        });
    }

    fn record_directory(&self, key: &[u8]) {
        if let (Some(read_directories), Some(b'n' | b'd')) = (&self.read_directories, key.first()) {
            read_directories.borrow_mut().extend(key::owner_of(key).ok());
        }
    }
}

/// Returns the delegations that conflict with reading `directories`, or with the writes (invariants 1 and 2).
fn directory_conflicts(
    view: &dyn View,
    mut directories: BTreeSet<InodeId>,
    writes: &[RowWrite],
) -> Result<BTreeSet<Delegation>, ViewError> {
    let mut conflicts = BTreeSet::new();
    for write in writes {
        if let Some(directory) = changed_tree(view, write)? {
            directories.insert(directory);
            conflicts.extend(delegations::below(view, directory)?);
        }
    }
    for directory in directories {
        conflicts.extend(delegations::holder_of(view, directory)?.map(|session| Delegation { directory, session }));
    }
    Ok(conflicts)
}

/// Returns the directory for whose whole tree a write matters (invariant 2).
fn changed_tree(before: &dyn View, RowWrite { key, value }: &RowWrite) -> Result<Option<InodeId>, ViewError> {
    match (key.first(), value) {
        (Some(b'n'), _) => {
            let Some(EntryRow::Inode(old_row @ InodeRow { body: InodeBody::Directory, .. })) = before.row(key)? else {
                return Ok(None);
            };
            let rights = |row: &InodeRow| (row.inode, row.mode, row.uid, row.gid, row.acl.clone());
            let new_row = value.as_ref().map(|value| codec::decode(key, value)).transpose()?;
            let is_same = matches!(new_row, Some(EntryRow::Inode(new_row)) if rights(&new_row) == rights(&old_row));
            Ok((!is_same).then_some(old_row.inode))
        }
        (Some(b'd'), Some(value)) => {
            let Some(old_row) = before.row::<DirectoryRow>(key)? else { return Ok(None) };
            let new_row: DirectoryRow = codec::decode(key, value)?;
            let tightens_quota = delegations::has_tight_quota(&new_row)
                && !delegations::has_tight_quota(&old_row)
                && before.system()?.is_some_and(|system| system.level >= RECALLS_AT_TIGHT_QUOTA);
            let settings = |row: &DirectoryRow| (row.quota, row.policy, row.protection().versioning);
            (tightens_quota || settings(&old_row) != settings(&new_row)).then(|| key::owner_of(key)).transpose()
        }
        (Some(b'='), Some(_)) => key::owner_of(key).map(Some),
        _ => Ok(None),
    }
}

impl View for DelegationGuard<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ViewError> {
        self.record_directory(key);
        let value = self.view.get(key)?;
        value.iter().for_each(|value| self.record_file(key, value));
        Ok(value)
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Page, ViewError> {
        self.record_directory(from);
        let page = self.view.scan(from, to, limit)?;
        page.iter().for_each(|(key, value)| self.record_file(key, value));
        Ok(page)
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Row>, ViewError> {
        self.record_directory(from);
        self.view.last(from, to)
    }
}
