//! The pass over the writes of a command that stores the old values which snapshots need.
//!
//! It is derived from rows, so no command can forget it. The first change of a row after a snapshot is preserved under the newest
//! holder of the row's owner. No later change may put another value in front of it.

use types::{BlockId, ByteSize, InodeId, SnapshotId, Timestamp};

use crate::model::{
    BlockRow, DirectoryRow, ExtentRow, LinkRow, PORTABLE_VERSIONS, PreservedExtents, PreservedRow, RowWrite, Rows,
    View, ViewError, codec, key,
};
use crate::rules::extents;
use crate::rules::snapshots::holders::{self, HolderIndex};
use crate::rules::transaction::Transaction;

/// Preserves the old values of all rows that a command has written.
pub(crate) fn preserve_writes(txn: &mut Transaction<'_>) -> Result<(), ViewError> {
    let Some(totals) = txn.system.snapshots else { return Ok(()) };
    let before = txn.rows.base();
    let mut index = HolderIndex::new(before, totals.newest);
    let mut held = Vec::new();
    let tags = key::TREE_TAGS.into_iter().filter(|tag| *tag != b'y' || txn.level() >= PORTABLE_VERSIONS);
    for (key, value) in tags.flat_map(|tag| txn.rows.writes_of(tag)) {
        let holders = index.holders_of(key::owner_of(key)?)?;
        if !holders.is_empty() && key::is_tree_row(key) {
            held.push((RowWrite { key: key.to_vec(), value: value.map(<[u8]>::to_vec) }, holders));
        }
    }
    for (write, holders) in held {
        let old = before.get(&write.key)?;
        if old == write.value {
            continue;
        }
        if loses_parent(&write, old.as_deref())? {
            holders::record(txn, key::owner_of(&write.key)?, &holders)?;
        }
        for (directory, snapshot) in holders {
            preserve(txn, (directory, snapshot), &write, old.as_deref())?;
        }
    }
    Ok(())
}

fn loses_parent(RowWrite { key, value }: &RowWrite, old: Option<&[u8]>) -> Result<bool, ViewError> {
    let parent = |value: Option<&[u8]>| -> Result<Option<InodeId>, ViewError> {
        let Some(value) = value else { return Ok(None) };
        Ok(match key[0] {
            b'd' => Some(codec::decode::<DirectoryRow>(key, value)?.parent),
            b'i' => {
                let link: LinkRow = codec::decode(key, value)?;
                (!key::is_noncurrent_name(&link.name)).then_some(link.parent)
            }
            b'p' => Some(key::back_link_of(key)?.directory),
            _ => None,
        })
    };
    let old = parent(old)?;
    Ok(old.is_some() && old != parent(value.as_deref())?)
}

fn preserve(
    txn: &mut Transaction<'_>,
    (directory, snapshot): (InodeId, SnapshotId),
    write: &RowWrite,
    old: Option<&[u8]>,
) -> Result<(), ViewError> {
    let range = key::preserved_since(directory, &write.key, snapshot);
    // Most rows change many times between two snapshots, and a lookup is cheaper than a seek.
    if let Some(PreservedRow { value }) = txn.rows.row(&range.from)?
        && value != write.value
    {
        return Ok(());
    }
    if let Some((newest, value)) = txn.rows.last(&range.from, &range.to)? {
        // The present equals the preserved value again, as after a temporary file.
        let row: PreservedRow = codec::decode(&newest, &value)?;
        if row.value == write.value {
            let (_, id) = key::preserved_of(&newest)?;
            txn.remove(key::snapshot_index(id, &write.key));
            txn.remove(newest);
            release_block(txn, &write.key, &row, txn.now)?;
        }
        return Ok(());
    }
    let mut row = PreservedRow { value: old.map(<[u8]>::to_vec) };
    if let Some(block) = block_of(&write.key, &row)? {
        match txn.rows.block(block)? {
            Some(mut held) => {
                held.preserved.get_or_insert_default().count += 1;
                txn.put_block(block, &held);
            }
            // An open block that was dropped before any of its bytes were visible.
            None => row.value = None,
        }
    }
    txn.put(range.from, &row);
    txn.mark(key::snapshot_index(snapshot, &write.key));
    Ok(())
}

/// Returns the block of a preserved extent.
pub(crate) fn block_of(key: &[u8], row: &PreservedRow) -> Result<Option<BlockId>, ViewError> {
    let extent = row.value.as_ref().filter(|_| key.first() == Some(&b'e'));
    extent.map(|value| codec::decode(key, value).map(|extent: ExtentRow| extent.block)).transpose()
}

/// Gives up the reference of a preserved row to its block, if it has one.
pub(super) fn release_block(
    txn: &mut Transaction<'_>,
    key: &[u8],
    preserved: &PreservedRow,
    due: Timestamp,
) -> Result<(), ViewError> {
    let Some(block) = block_of(key, preserved)? else { return Ok(()) };
    let mut row: BlockRow = txn.rows.require(&key::block(block))?;
    let uncounted =
        || ViewError::Row { key: block.to_string(), reason: "a preserved extent is not counted".to_owned() };
    let PreservedExtents { count, until } = row.preserved.ok_or_else(uncounted)?;
    row.preserved = (count > 1).then_some(PreservedExtents { count: count - 1, until });
    txn.put_block(block, &row);
    if row.live == ByteSize::ZERO && row.preserved.is_none() {
        txn.release_later(block, until.map_or(due, |until| until.max(due)));
    }
    Ok(())
}

/// Drops the released blocks that no snapshot needs, and updates the totals of snapshots.
pub(crate) fn settle_blocks(txn: &mut Transaction<'_>) -> Result<(), ViewError> {
    let Some(mut totals) = txn.system.snapshots else { return Ok(()) };
    for (block, due) in txn.take_released() {
        let Some(mut row) = txn.rows.block(block)?.filter(|row| row.live == ByteSize::ZERO) else { continue };
        match &mut row.preserved {
            None => extents::drop_block(txn, block, &row, due),
            Some(preserved) => {
                preserved.until = preserved.until.max(Some(due));
                txn.put_block(block, &row);
            }
        }
    }
    for (key, value) in txn.rows.writes_of(b'b') {
        let old: Option<BlockRow> = txn.rows.base().row(key)?;
        let new: Option<BlockRow> = value.map(|value| codec::decode(key, value)).transpose()?;
        let [old, new] = [old, new].map(|row| row.map_or(0, |row| row.snapshot_bytes()));
        totals.raw_bytes = totals.raw_bytes.saturating_add(new).saturating_sub(old);
    }
    txn.system.snapshots = (totals.count > 0).then_some(totals);
    Ok(())
}
