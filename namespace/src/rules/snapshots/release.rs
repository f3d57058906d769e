//! Frees the rows of a deleted snapshot in bounded steps.
//!
//! An older snapshot reads a preserved row of a newer one unless it has its own. So each row passes to the newest older snapshot that
//! contains its owner. The direct predecessor is not enough: an inode may have left the directory and returned.

use std::collections::BTreeMap;

use types::{InodeId, SnapshotId, Timestamp};

use crate::model::{GarbageRow, HoldersRow, PreservedRow, Rows, View, ViewError, key};
use crate::rules::snapshots::past::Past;
use crate::rules::snapshots::{self, holders, preserve};
use crate::rules::transaction::Transaction;

/// Finds the snapshots that take over the rows of one snapshot.
pub(crate) struct HeirFinder {
    directory: InodeId,
    snapshot: SnapshotId,
    /// For each owner, the newest older snapshot that contains it.
    known: BTreeMap<InodeId, Option<SnapshotId>>,
    /// The number of snapshots that were searched, as a measure of the work.
    pub(crate) searched: usize,
}

impl HeirFinder {
    pub(crate) const fn new(directory: InodeId, snapshot: SnapshotId) -> Self {
        Self { directory, snapshot, known: BTreeMap::new(), searched: 0 }
    }

    /// Returns the snapshot that needs the preserved row of a key when this one is gone.
    pub(crate) fn of_row(&mut self, view: &dyn View, key: &[u8]) -> Result<Option<SnapshotId>, ViewError> {
        let Some(heir) = self.of_inode(view, key::owner_of(key)?)? else { return Ok(None) };
        let from = key::preserved(self.directory, key, heir);
        let to = key::preserved(self.directory, key, self.snapshot);
        Ok(view.scan(&from, &to, 1)?.is_empty().then_some(heir))
    }

    fn of_inode(&mut self, view: &dyn View, inode: InodeId) -> Result<Option<SnapshotId>, ViewError> {
        if let Some(known) = self.known.get(&inode) {
            return Ok(*known);
        }
        let mut bound = self.snapshot;
        let mut heir = None;
        while let Some(older) = snapshots::newest_before(view, self.directory, bound)? {
            bound = older.snapshot.id;
            if bound.get() < inode.get() {
                break;
            }
            self.searched += 1;
            if Past::new(view, self.directory, bound).contains(inode)? {
                heir = Some(bound);
                break;
            }
        }
        self.known.insert(inode, heir);
        Ok(heir)
    }
}

/// Releases rows of a deleted snapshot until the budget is used, and the snapshot itself after the last one.
pub(crate) fn step(
    txn: &mut Transaction<'_>,
    (directory, snapshot): (InodeId, SnapshotId),
    mut garbage: GarbageRow,
    due: Timestamp,
    budget: &mut usize,
) -> Result<(), ViewError> {
    let garbage_key = key::garbage(InodeId::new(snapshot.get()));
    let mut range = key::snapshot_index_with(snapshot, b"");
    if let Some(last) = &garbage.freed {
        range = range.after(key::snapshot_index(snapshot, last));
    }
    let page = txn.rows.page(&range, *budget)?;
    if page.is_empty() {
        txn.remove(key::snapshot(directory, snapshot));
        txn.remove(garbage_key);
        txn.system.snapshots.iter_mut().for_each(|totals| totals.count -= 1);
        *budget -= 1;
        return Ok(());
    }
    let mut heirs = HeirFinder::new(directory, snapshot);
    for (index_key, _) in page {
        let key = key::indexed_key(&index_key)?.to_vec();
        txn.remove(index_key);
        if key::is_tree_row(&key) {
            release_row(txn, &mut heirs, &key, due)?;
        } else {
            release_holder(txn, &mut heirs, key::owner_of(&key)?)?;
        }
        garbage.freed = Some(key);
        *budget = budget.saturating_sub(std::mem::take(&mut heirs.searched).max(1));
        if *budget == 0 {
            break;
        }
    }
    txn.put(garbage_key, &garbage);
    Ok(())
}

fn release_row(txn: &mut Transaction<'_>, heirs: &mut HeirFinder, key: &[u8], due: Timestamp) -> Result<(), ViewError> {
    let preserved_key = key::preserved(heirs.directory, key, heirs.snapshot);
    let row: PreservedRow = txn.rows.require(&preserved_key)?;
    match heirs.of_row(&txn.rows, key)? {
        Some(heir) => {
            txn.put(key::preserved(heirs.directory, key, heir), &row);
            txn.mark(key::snapshot_index(heir, key));
        }
        None => preserve::release_block(txn, key, &row, due)?,
    }
    txn.remove(preserved_key);
    Ok(())
}

fn release_holder(txn: &mut Transaction<'_>, heirs: &mut HeirFinder, inode: InodeId) -> Result<(), ViewError> {
    let row_key = key::holders(inode);
    let mut holders = holders::stored(&txn.rows, inode)?;
    holders.remove(&heirs.directory);
    if let Some(heir) = heirs.of_inode(&txn.rows, inode)? {
        holders.insert(heirs.directory, heir);
        txn.mark(key::snapshot_index(heir, &row_key));
    }
    match holders.is_empty() {
        true => txn.remove(row_key),
        false => txn.put(row_key, &HoldersRow { holders }),
    }
    Ok(())
}
