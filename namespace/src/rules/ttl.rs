//! Removes files whose mtime is older than the TTL of their directory.
//!
//! 1. Only the TTL of the nearest ancestor that has one applies.
//! 2. A directory with a TTL has an index row (`z`), by which the leader finds it.
//! 3. The command rechecks each file that a walk found, so a file that was changed, moved or opened for writing since
//!    then is kept.
//! 4. Directories are kept, except that implicit ones below the TTL directory are removed with their last object.

use std::time::Duration;

use types::{InodeId, Timestamp};

use crate::model::{EntryRef, ExpiredFile, InodeBody, InodeRow, Outcome, PathRef, Rows, View, ViewError, key};
use crate::rules::transaction::Transaction;
use crate::rules::{bucket, resolve, standby, tree};

/// An incremental scan for expired files. It can be dropped and restarted at any time.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TtlWalk {
    /// The TTL directory that is being scanned, or was scanned last.
    ttl_root: Option<InodeId>,
    ttl: Duration,
    /// A stack of directories that remain to be scanned, each with the name to resume after.
    stack: Vec<(InodeId, Vec<u8>)>,
}

/// The result of one step of a walk.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TtlScanStep {
    pub expired: Vec<ExpiredFile>,
    /// Whether the walk is complete.
    pub is_done: bool,
}

/// Returns the directories that have a TTL, oldest first.
pub fn directories(view: &dyn View, limit: usize) -> Result<Vec<InodeId>, ViewError> {
    view.page(&key::ttl_directories(), limit)?.iter().map(|(key, _)| Ok(InodeId::new(key::number_of(key)?))).collect()
}

impl TtlWalk {
    /// Scans about `budget` more entries. A file that is missed because of concurrent changes is found by the next
    /// walk.
    pub fn step(&mut self, view: &dyn View, now: Timestamp, budget: usize) -> Result<TtlScanStep, ViewError> {
        let mut step = TtlScanStep::default();
        let mut budget = budget.max(1);
        while budget > 0 {
            let Some((directory, after)) = self.stack.pop() else {
                if !self.next_ttl_directory(view)? {
                    step.is_done = true;
                    break;
                }
                budget -= 1;
                continue;
            };
            let entry_count = self.scan_page(view, (directory, after), now, budget, &mut step.expired)?;
            budget = budget.saturating_sub(entry_count + 1);
        }
        Ok(step)
    }

    fn next_ttl_directory(&mut self, view: &dyn View) -> Result<bool, ViewError> {
        let mut range = key::ttl_directories();
        if let Some(ttl_root) = self.ttl_root {
            range = range.after(key::ttl_directory(ttl_root));
        }
        let Some((key, _)) = view.page(&range, 1)?.pop() else { return Ok(false) };
        let ttl_root = InodeId::new(key::number_of(&key)?);
        self.ttl_root = Some(ttl_root);
        // Files do not expire in the trash, in a removed tree, or in the target of a mirror.
        if let Some(ttl) = view.directory(ttl_root)?.and_then(|row| row.ttl())
            && resolve::is_attached(view, ttl_root)?
            && !standby::contains(view, ttl_root)?
        {
            self.ttl = ttl;
            self.stack.push((ttl_root, Vec::new()));
        }
        Ok(true)
    }

    /// Scans one page of a directory, and returns the number of entries in it.
    fn scan_page(
        &mut self,
        view: &dyn View,
        (directory, after): (InodeId, Vec<u8>),
        now: Timestamp,
        limit: usize,
        expired: &mut Vec<ExpiredFile>,
    ) -> Result<usize, ViewError> {
        let mut range = key::entries(directory);
        if !after.is_empty() {
            range = range.after(key::entry(directory, &after));
        }
        let page = view.page(&range, limit)?;
        let entry_count = page.len();
        let mut subdirectories = Vec::new();
        for (index, (key, value)) in page.iter().enumerate() {
            let row = view.entry_of(key, value)?;
            let name = key::name_of(key)?.to_vec();
            if index + 1 == limit {
                self.stack.push((directory, name.clone()));
            }
            if row.body == InodeBody::Directory {
                // A subdirectory with its own TTL is scanned separately (invariant 1).
                if view.directory(row.inode)?.is_some_and(|row| row.ttl().is_none()) {
                    subdirectories.push((row.inode, Vec::new()));
                }
            } else if is_expired(&row, self.ttl, now) {
                expired.push(ExpiredFile { directory, name, inode: row.inode });
            }
        }
        self.stack.append(&mut subdirectories);
        Ok(entry_count)
    }
}

/// Returns whether an inode has reached the TTL. Directories, versions and files being written never expire.
fn is_expired(row: &InodeRow, ttl: Duration, now: Timestamp) -> bool {
    let mtime = match &row.body {
        _ if row.version.is_some() => return false,
        InodeBody::Directory => return false,
        InodeBody::File(file) if file.writing => return false,
        InodeBody::File(file) => file.mtime,
        InodeBody::Symlink(link) => link.mtime,
        InodeBody::Special(special) => special.mtime,
    };
    mtime.saturating_add(ttl) <= now
}

/// Returns the nearest directory with a TTL at or above `directory`, and that TTL. Returns `None` outside the tree.
pub(crate) fn nearest(view: &dyn View, directory: InodeId) -> Result<Option<(InodeId, Duration)>, ViewError> {
    let mut current = directory;
    while let Some(row) = view.directory(current)? {
        if let Some(ttl) = row.ttl() {
            return Ok(resolve::is_attached(view, current)?.then_some((current, ttl)));
        }
        current = row.parent;
    }
    Ok(None)
}

/// Removes a file if it is still under the same name and still expired, and prunes empty implicit directories.
pub(crate) fn remove(txn: &mut Transaction<'_>, expired: &ExpiredFile) -> Outcome<()> {
    let slot = EntryRef { directory: expired.directory, name: expired.name.clone() };
    let Some(row) = txn.rows.entry(slot.directory, &slot.name)?.filter(|row| row.inode == expired.inode) else {
        return Ok(());
    };
    let Some((ttl_root, ttl)) = nearest(&txn.rows, slot.directory)? else { return Ok(()) };
    if !is_expired(&row, ttl, txn.now) || standby::contains(&txn.rows, ttl_root)? {
        return Ok(());
    }
    let place = PathRef { base: slot.directory, path: slot.name.clone() };
    tree::detach(txn, &place, &slot, &row, false)?;
    bucket::prune(txn, ttl_root, slot.directory)
}
