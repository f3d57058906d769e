//! Finds the snapshots that may contain an inode, its *holders*.
//!
//! The holders of an inode are recorded in its own row, or inherited from the directories above each of its names. When
//! an inode loses a parent, its holders are written into its own row. So if a snapshot contains an inode, either the
//! inode still has the parent that it had then, or its row names that snapshot or a newer one. By induction from the
//! snapshot's directory, no holder is too old. A holder that is too new only costs rows.

use std::collections::BTreeMap;

use types::{InodeId, SnapshotId};

use crate::model::key::KeyRange;
use crate::model::{EntryRef, HoldersRow, Rows, SnapshotRow, View, ViewError, codec, key};
use crate::rules::transaction::Transaction;

/// For each directory with snapshots, the newest snapshot that may contain an inode.
pub(crate) type Holders = BTreeMap<InodeId, SnapshotId>;

/// Computes holders in one state, and caches them for directories.
pub(crate) struct HolderIndex<'a> {
    view: &'a dyn View,
    /// No snapshot contains an inode with this number or a greater one.
    newest: SnapshotId,
    known: BTreeMap<InodeId, Holders>,
}

impl<'a> HolderIndex<'a> {
    pub(crate) const fn new(view: &'a dyn View, newest: SnapshotId) -> Self {
        Self { view, newest, known: BTreeMap::new() }
    }

    pub(crate) fn holders_of(&mut self, inode: InodeId) -> Result<Holders, ViewError> {
        if let Some(known) = self.known.get(&inode) {
            return Ok(known.clone());
        }
        if !self.may_be_held(inode) {
            return Ok(Holders::new());
        }
        let Some(link) = self.view.link(inode)? else { return self.of_directory(inode) };
        let mut holders = self.own(inode)?;
        if !key::is_noncurrent_name(&link.name) {
            merge(&mut holders, &self.of_directory(link.parent)?);
        }
        if self.view.get(&key::shared(inode))?.is_some() {
            for directory in linking_directories(self.view, inode)? {
                merge(&mut holders, &self.of_directory(directory)?);
            }
        }
        Ok(self.remember(inode, holders))
    }

    /// Also serves an inode without a parent: a removed file, or a directory whose row garbage collection has removed.
    fn of_directory(&mut self, directory: InodeId) -> Result<Holders, ViewError> {
        let mut below = Vec::new();
        let mut at = directory;
        while self.may_be_held(at) && !self.known.contains_key(&at) {
            below.push(at);
            at = self.view.directory(at)?.map_or(InodeId::NONE, |row| row.parent);
        }
        let mut holders = self.known.get(&at).cloned().unwrap_or_default();
        for inode in below.into_iter().rev() {
            merge(&mut holders, &self.own(inode)?);
            holders = self.remember(inode, holders);
        }
        Ok(holders)
    }

    fn may_be_held(&self, inode: InodeId) -> bool {
        inode != InodeId::NONE && inode.get() < self.newest.get()
    }

    fn remember(&mut self, inode: InodeId, mut holders: Holders) -> Holders {
        holders.retain(|_, snapshot| snapshot.get() > inode.get());
        self.known.insert(inode, holders.clone());
        holders
    }

    /// A deleted snapshot stands for the next older one until garbage collection has rewritten the row.
    fn own(&self, inode: InodeId) -> Result<Holders, ViewError> {
        let mut holders = Holders::new();
        for (directory, id) in stored(self.view, inode)? {
            let first = key::snapshots(directory).from;
            let mut next = key::snapshot(directory, id);
            let mut found = self.view.get(&next)?;
            while let Some(value) = found {
                let row: SnapshotRow = codec::decode(&next, &value)?;
                if !row.is_deleted {
                    holders.insert(directory, row.snapshot.id);
                    break;
                }
                (next, found) = self.view.last(&first, &next)?.map_or((next, None), |(key, value)| (key, Some(value)));
            }
        }
        Ok(holders)
    }
}

/// Returns the holders in the row of an inode.
pub(crate) fn stored(view: &dyn View, inode: InodeId) -> Result<Holders, ViewError> {
    Ok(view.row::<HoldersRow>(&key::holders(inode))?.unwrap_or_default().holders)
}

/// Adds holders to the row of an inode.
pub(crate) fn record(txn: &mut Transaction<'_>, inode: InodeId, holders: &Holders) -> Result<(), ViewError> {
    if holders.is_empty() {
        return Ok(());
    }
    let row_key = key::holders(inode);
    let mut all = stored(&txn.rows, inode)?;
    let mut is_changed = false;
    for (directory, snapshot) in holders {
        if all.get(directory).is_none_or(|known| known < snapshot) {
            if let Some(older) = all.insert(*directory, *snapshot) {
                txn.remove(key::snapshot_index(older, &row_key));
            }
            txn.mark(key::snapshot_index(*snapshot, &row_key));
            is_changed = true;
        }
    }
    if is_changed {
        txn.put(row_key, &HoldersRow { holders: all });
    }
    Ok(())
}

/// Returns whether a snapshot may contain an inode.
pub(crate) fn is_held(txn: &Transaction<'_>, inode: InodeId) -> Result<bool, ViewError> {
    let Some(totals) = txn.system.snapshots else { return Ok(false) };
    Ok(!HolderIndex::new(&txn.rows, totals.newest).holders_of(inode)?.is_empty())
}

fn merge(holders: &mut Holders, others: &Holders) {
    for (directory, snapshot) in others {
        let newest = holders.entry(*directory).or_insert(*snapshot);
        *newest = (*newest).max(*snapshot);
    }
}

/// Returns the directories in which an inode has names. It reads one row for each, however many names are there.
fn linking_directories(view: &dyn View, inode: InodeId) -> Result<Vec<InodeId>, ViewError> {
    let mut range: KeyRange = key::back_links(inode);
    let mut directories = Vec::new();
    while let Some((key, _)) = view.page(&range, 1)?.pop() {
        let directory = key::back_link_of(&key)?.directory;
        directories.push(directory);
        range.from = key::back_link(inode, &EntryRef { directory: directory.next(), name: Vec::new() });
    }
    Ok(directories)
}
