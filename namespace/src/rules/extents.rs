//! The extents of a file, by offset. A range without an extent is a hole, and reads as zeros.
//!
//! 1. The extents of a file do not overlap or end beyond its length. Only the extent of an open block is empty; the
//!    block row has its visible length.
//! 2. The live bytes of a block are the total length of the extents that refer to it, over all files. At zero it is
//!    dropped in the same command, unless a snapshot has preserved an extent in it or it is in a stripe.

use types::{BlockId, BlockOffset, ByteSize, InodeId, Timestamp};

use crate::model::key::{self, KeyRange};
use crate::model::{
    BlockRequirements, BlockRow, BlockState, DeletedReplica, Effect, ExtentRow, Rows, View, ViewError, codec,
};
use crate::rules::transaction::Transaction;

/// A change of the extents of one file.
#[derive(Debug)]
pub(crate) struct Splice {
    inode: InodeId,
    /// The number of extents of the file.
    pub(crate) extents: u64,
    /// The total length of the extents, in bytes.
    pub(crate) data_bytes: u64,
    /// The time at which the replicas of freed blocks are deleted. Readers may still have their locations until then.
    due: Timestamp,
    /// The number of extents that may still be removed.
    remaining: usize,
}

impl Splice {
    pub(crate) const fn new(inode: InodeId, (extents, data_bytes): (u64, u64), due: Timestamp, limit: usize) -> Self {
        Self { inode, extents, data_bytes, due, remaining: limit }
    }

    /// Lifts the limit on removed extents, for a change that must not fail.
    pub(crate) const fn without_limit(self) -> Self {
        Self { remaining: usize::MAX - 1, ..self }
    }

    /// Turns `from..to` into a hole. Returns the offset that was reached, which is less than `to` if the limit was hit.
    pub(crate) fn clear(&mut self, txn: &mut Transaction<'_>, from: u64, to: u64) -> Result<u64, ViewError> {
        if from >= to {
            return Ok(to);
        }
        self.split_at(txn, from)?;
        self.split_at(txn, to)?;
        let range = KeyRange { from: key::extent(self.inode, from), to: key::extent(self.inode, to) };
        let mut page = txn.rows.page(&range, self.remaining + 1)?;
        let cleared_end = page.get(self.remaining).map_or(Ok(to), |(key, _)| key::offset_of(key))?;
        page.truncate(self.remaining);
        let mut removed_extents: Vec<ExtentRow> = Vec::with_capacity(page.len());
        for (key, value) in page {
            removed_extents.push(codec::decode(&key, &value)?);
            txn.remove(key);
        }
        // Consecutive extents of one block update its row once.
        for run in removed_extents.chunk_by(|first, second| first.block == second.block) {
            let bytes = run.iter().map(|extent| extent.length.get()).sum();
            release(txn, run[0].block, ByteSize::new(bytes), self.due)?;
            // Saturates, because the count is inexact for files that predate hole counting.
            self.data_bytes = self.data_bytes.saturating_sub(bytes);
        }
        self.extents -= removed_extents.len() as u64;
        self.remaining -= removed_extents.len();
        Ok(cleared_end)
    }

    /// Inserts an extent into a hole.
    pub(crate) fn insert(&mut self, txn: &mut Transaction<'_>, offset: u64, extent: ExtentRow) {
        txn.put(key::extent(self.inode, offset), &extent);
        self.extents += 1;
        self.data_bytes += extent.length.get();
    }

    /// Splits the extent that spans `position`, if there is one.
    fn split_at(&mut self, txn: &mut Transaction<'_>, position: u64) -> Result<(), ViewError> {
        let Some((offset, extent)) = before(&txn.rows, self.inode, position)? else { return Ok(()) };
        if offset + extent.length.get() <= position {
            return Ok(());
        }
        let head_length = position - offset;
        self.data_bytes = self.data_bytes.saturating_sub(extent.length.get() - head_length);
        txn.put(key::extent(self.inode, offset), &ExtentRow { length: ByteSize::new(head_length), ..extent });
        self.insert(txn, position, slice(&extent, head_length, extent.length.get()));
        Ok(())
    }
}

/// Returns the bytes `from..to` of an extent, relative to its start.
fn slice(extent: &ExtentRow, from: u64, to: u64) -> ExtentRow {
    ExtentRow {
        block: extent.block,
        length: ByteSize::new(to - from),
        block_offset: BlockOffset::new(extent.block_offset.get() + from),
    }
}

/// Returns the last extent that starts before `offset`, with its offset.
pub(crate) fn before(view: &dyn View, inode: InodeId, offset: u64) -> Result<Option<(u64, ExtentRow)>, ViewError> {
    let last = view.last(&key::extent(inode, 0), &key::extent(inode, offset))?;
    last.map(|(key, value)| Ok((key::offset_of(&key)?, codec::decode(&key, &value)?))).transpose()
}

/// Returns at most `limit` extents that overlap `from..to`, clipped to that range. The range must not include an open
/// block.
pub(crate) fn within(
    view: &dyn View,
    inode: InodeId,
    (from, to): (u64, u64),
    limit: usize,
) -> Result<Vec<(u64, ExtentRow)>, ViewError> {
    let mut extents = Vec::new();
    if from >= to || limit == 0 {
        return Ok(extents);
    }
    if let Some((offset, extent)) = before(view, inode, from)?
        && offset + extent.length.get() > from
    {
        let end = extent.length.get().min(to - offset);
        extents.push((from, slice(&extent, from - offset, end)));
    }
    let range = KeyRange { from: key::extent(inode, from), to: key::extent(inode, to) };
    for (key, value) in view.page(&range, limit - extents.len())? {
        let offset = key::offset_of(&key)?;
        let extent: ExtentRow = codec::decode(&key, &value)?;
        extents.push((offset, slice(&extent, 0, extent.length.get().min(to - offset))));
    }
    Ok(extents)
}

/// Adds the bytes of a new extent to a block, and raises its requirements to at least `requirements`.
pub(crate) fn add_reference(
    txn: &mut Transaction<'_>,
    block: BlockId,
    bytes: ByteSize,
    requirements: BlockRequirements,
) -> Result<(), ViewError> {
    let mut row: BlockRow = txn.rows.require(&key::block(block))?;
    row.live = ByteSize::new(row.live.get() + bytes.get());
    raise_requirements(txn, block, &mut row, requirements);
    txn.put_block(block, &row);
    Ok(())
}

/// Raises the requirements of a block to at least `requirements`, and requests repair if it lacks replicas. The caller stores
/// the row.
pub(crate) fn raise_requirements(
    txn: &mut Transaction<'_>,
    block: BlockId,
    row: &mut BlockRow,
    requirements: BlockRequirements,
) {
    row.set_requirements(row.requirements().and(requirements));
    if row.missing() > 0 {
        txn.effect(Effect::ReplicationShort(block));
    }
}

/// Subtracts the bytes of removed extents from their block, and drops it if no others remain (invariant 2).
pub(crate) fn release(
    txn: &mut Transaction<'_>,
    block: BlockId,
    bytes: ByteSize,
    due: Timestamp,
) -> Result<(), ViewError> {
    let key = key::block(block);
    let mut row: BlockRow = txn.rows.require(&key)?;
    let live_bytes = row.live.get().checked_sub(bytes.get()).ok_or_else(|| ViewError::Row {
        key: key::show(&key),
        reason: format!("{} live bytes are fewer than those of removed extents, {bytes}", row.live),
    })?;
    if row.state == BlockState::Writing || (live_bytes == 0 && txn.system.snapshots.is_none()) {
        drop_block(txn, block, &row, due);
        return Ok(());
    }
    row.live = ByteSize::new(live_bytes);
    txn.put_block(block, &row);
    if live_bytes == 0 {
        txn.release_later(block, due);
    }
    Ok(())
}

/// Removes a block and schedules the deletion of its replicas at `due`. A member of a stripe is only marked as dead,
/// because the other members need it.
pub(crate) fn drop_block(txn: &mut Transaction<'_>, block: BlockId, row: &BlockRow, due: Timestamp) {
    if row.stripe.is_some() {
        let dead_row = BlockRow { live: ByteSize::ZERO, dead_at: Some(txn.now), delete_at: Some(due), ..row.clone() };
        txn.put_block(block, &dead_row);
        return;
    }
    let removal = DeletedReplica { due, block, generation: row.newest_generation() };
    // Leaving replicas are already scheduled for removal.
    for location in row.retained() {
        txn.schedule_removal(*location, &removal, Some(row.length));
    }
    txn.remove(key::block(block));
    txn.system.blocks -= 1;
}
