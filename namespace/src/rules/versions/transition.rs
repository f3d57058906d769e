//! Changes the storage class of versions, as the transitions of lifecycle rules request.
//!
//! A version changes in pages of extents, and its own class changes with the last page. So a walk finds an interrupted change again.

use types::lifecycle::{self, LifecycleRule, MAX_NEWER_VERSIONS, ObjectFacts, VersionAge};
use types::storage_class::ClassId;
use types::{InodeId, Timestamp};

use crate::model::class::ClassTable;
use crate::model::limits::MAX_RECLASSIFIED;
use crate::model::{InodeBody, View, ViewError};
use crate::rules::classes::{self, ClassChange};
use crate::rules::home::InodeLocation;
use crate::rules::transaction::Transaction;
use crate::rules::versions::{KeyVersions, StoredVersion};

/// A file whose class differs from the class that the rules request.
#[derive(Debug, Clone, Copy)]
pub(super) struct DueTransition {
    inode: InodeId,
    class: ClassId,
    now: Timestamp,
}

/// The extents that one step of a transition visits.
#[derive(Debug, Clone, Copy)]
pub(super) struct ExtentPage {
    pub(super) offset: u64,
    pub(super) extents: usize,
    pub(super) is_last: bool,
}

impl DueTransition {
    pub(super) fn find(
        view: &dyn View,
        rules: &[LifecycleRule],
        (all, found): (&KeyVersions, &StoredVersion),
        object: &ObjectFacts<'_>,
        now: Timestamp,
    ) -> Result<Option<Self>, ViewError> {
        let Some((_, row)) = &found.file else { return Ok(None) };
        let InodeBody::File(file) = &row.body else { return Ok(None) };
        if rules.iter().all(|rule| rule.transitions.is_empty()) {
            return Ok(None);
        }
        let age = match &found.history {
            None => VersionAge::Current { modified: found.version.modified },
            Some((id, history)) => {
                // Without a current file, the newest row is the latest version.
                let latest = usize::from(all.current.is_none());
                let newest = all.history(view, MAX_NEWER_VERSIONS as usize + latest)?;
                let newer = newest.iter().take_while(|(newer, _)| newer != id).count();
                VersionAge::Noncurrent { since: history.since, newer_versions: newer.saturating_sub(latest) }
            }
        };
        let Some(name) = lifecycle::due_class(rules, object, age, now) else { return Ok(None) };
        let class = ClassTable::load(view)?.find(name).ok().filter(|class| file.class != Some(*class));
        Ok(class.map(|class| Self { inode: row.inode, class, now }))
    }

    /// Returns the first page from `offset` on that has a block to change, or else the last page.
    pub(super) fn next_page(self, view: &dyn View, mut offset: u64) -> Result<ExtentPage, ViewError> {
        let mut change = self.change(view)?;
        loop {
            let (extents, next) = classes::extents_from(view, self.inode, offset, MAX_RECLASSIFIED)?;
            let page = ExtentPage { offset, extents: extents.len(), is_last: next.is_none() };
            let Some(next) = next else { return Ok(page) };
            if !change.pending(view, &extents)?.is_empty() {
                return Ok(page);
            }
            offset = next;
        }
    }

    fn change(self, view: &dyn View) -> Result<ClassChange, ViewError> {
        ClassChange::new(view, vec![self.inode], Some(self.class), self.now)
    }

    /// Changes the page at `offset`. Returns whether it was the last one.
    pub(super) fn apply(self, txn: &mut Transaction<'_>, offset: u64) -> Result<bool, ViewError> {
        let (extents, next) = classes::extents_from(&txn.rows, self.inode, offset, MAX_RECLASSIFIED)?;
        if next.is_some() {
            self.change(&txn.rows)?.apply(txn, &extents)?;
            return Ok(false);
        }
        let (home, mut row) = InodeLocation::require(&txn.rows, self.inode)?;
        classes::change_file(txn, (&home, &mut row), Some(self.class), (offset, MAX_RECLASSIFIED))?;
        Ok(true)
    }
}
