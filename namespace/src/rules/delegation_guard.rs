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
pub struct DelegationGuard<'a, V> {
    view: &'a V,
    /// The directories that were read, or `None` if no delegation can conflict.
    read: Option<RefCell<BTreeSet<InodeId>>>,
    /// The inodes whose rows were read. `None` while there are no journals.
    files: Option<RefCell<BTreeSet<InodeId>>>,
}

impl<'a, V: View> DelegationGuard<'a, V> {
    pub fn new(view: &'a V) -> Result<Self, ViewError> {
        let (delegations, journals) =
            view.system()?.map_or((None, None), |system| (system.delegations, system.journals));
        Ok(Self { view, read: delegations.map(|_| RefCell::default()), files: journals.map(|_| RefCell::default()) })
    }

    /// Returns a guard that never reports a conflict.
    pub(crate) const fn disabled(view: &'a V) -> Self {
        Self { view, read: None, files: None }
    }

    /// Returns the delegations that must end before the result of the operation counts.
    pub fn conflicts(self, session: Option<SessionId>, writes: &[RowWrite]) -> Result<Vec<Delegation>, ViewError> {
        let mut found = self
            .read
            .map_or_else(|| Ok(BTreeSet::new()), |read| directory_conflicts(self.view, read.into_inner(), writes))?;
        if let Some(files) = &self.files {
            found.extend(journals::of_files(self.view, &files.borrow())?);
        }
        found.retain(|delegation| Some(delegation.session) != session);
        for RowWrite { key, value } in writes.iter().filter(|_| self.files.is_some()) {
            if key.first() == Some(&b'=') && value.is_some() {
                found.extend(journals::in_subtree(self.view, key::owner_of(key)?)?);
            }
        }
        Ok(found.into_iter().collect())
    }

    /// Records the inode of a row. A damaged row fails the operation that decodes it.
    fn record_file(&self, key: &[u8], value: &[u8]) {
        let Some(files) = &self.files else { return };
        files.borrow_mut().extend(match key.first() {
            Some(b'n') => codec::decode(key, value).ok().as_ref().map(EntryRow::inode),
            Some(b'h') => key::owner_of(key).ok(),
            _ => None,
        });
    }

    fn record(&self, key: &[u8]) {
        if let (Some(read), Some(b'n' | b'd')) = (&self.read, key.first()) {
            read.borrow_mut().extend(key::owner_of(key).ok());
        }
    }
}

/// Returns the delegations that conflict with reading `directories`, or with the writes (invariants 1 and 2).
fn directory_conflicts(
    view: &impl View,
    mut directories: BTreeSet<InodeId>,
    writes: &[RowWrite],
) -> Result<BTreeSet<Delegation>, ViewError> {
    let mut found = BTreeSet::new();
    for write in writes {
        if let Some(directory) = changed_tree(view, write)? {
            directories.insert(directory);
            found.extend(delegations::below(view, directory)?);
        }
    }
    for directory in directories {
        found.extend(delegations::holder_of(view, directory)?.map(|session| Delegation { directory, session }));
    }
    Ok(found)
}

/// Returns the directory for whose whole tree a write matters (invariant 2).
fn changed_tree(before: &impl View, RowWrite { key, value }: &RowWrite) -> Result<Option<InodeId>, ViewError> {
    match (key.first(), value) {
        (Some(b'n'), _) => {
            let Some(EntryRow::Inode(old @ InodeRow { body: InodeBody::Directory, .. })) = before.row(key)? else {
                return Ok(None);
            };
            let rights = |row: &InodeRow| (row.inode, row.mode, row.uid, row.gid, row.acl.clone());
            let new = value.as_ref().map(|value| codec::decode(key, value)).transpose()?;
            let is_same = matches!(new, Some(EntryRow::Inode(new)) if rights(&new) == rights(&old));
            Ok((!is_same).then_some(old.inode))
        }
        (Some(b'd'), Some(value)) => {
            let Some(old) = before.row::<DirectoryRow>(key)? else { return Ok(None) };
            let new: DirectoryRow = codec::decode(key, value)?;
            let tightens = delegations::has_tight_quota(&new)
                && !delegations::has_tight_quota(&old)
                && before.system()?.is_some_and(|system| system.level >= RECALLS_AT_TIGHT_QUOTA);
            let settings = |row: &DirectoryRow| (row.quota, row.policy, row.protection().versioning);
            (tightens || settings(&old) != settings(&new)).then(|| key::owner_of(key)).transpose()
        }
        (Some(b'='), Some(_)) => key::owner_of(key).map(Some),
        _ => Ok(None),
    }
}

impl<V: View> View for DelegationGuard<'_, V> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ViewError> {
        self.record(key);
        let value = self.view.get(key)?;
        value.iter().for_each(|value| self.record_file(key, value));
        Ok(value)
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Page, ViewError> {
        self.record(from);
        let page = self.view.scan(from, to, limit)?;
        page.iter().for_each(|(key, value)| self.record_file(key, value));
        Ok(page)
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Row>, ViewError> {
        self.record(from);
        self.view.last(from, to)
    }
}
