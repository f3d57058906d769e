//! What a file contains: extents over blocks, by offset. What none holds is a hole, and reads as zeros.
//!
//! 1. Extents of a file do not overlap, and none ends behind its length. None is empty but that of a block being written,
//!    whose row knows how much of it is visible.
//! 2. The live bytes of a block are those that extents hold, of all files together. At zero it is dropped in the same command,
//!    unless a snapshot has preserved an extent in it or it is in a stripe.

use types::{BlockId, BlockOffset, ByteSize, InodeId, Timestamp};

use crate::model::key::{self, Range};
use crate::model::{
    BlockRequirements, BlockRow, BlockState, DeletedReplica, Effect, ExtentRow, Rows, View, ViewError, codec,
};
use crate::rules::transaction::Transaction;

/// A change of the extents of one file.
#[derive(Debug)]
pub(crate) struct Splice {
    inode: InodeId,
    /// How many extents the file has.
    pub(crate) extents: u64,
    /// How many bytes they hold.
    pub(crate) held: u64,
    /// When the replicas of a block that dies leave the disks: a reader may have its place still.
    due: Timestamp,
    /// Extents that may be taken out yet.
    left: usize,
}

impl Splice {
    pub(crate) const fn new(inode: InodeId, (extents, held): (u64, u64), due: Timestamp, limit: usize) -> Self {
        Self { inode, extents, held, due, left: limit }
    }

    /// Lifts the limit on the extents that are taken out, for a change that must not fail.
    pub(crate) const fn without_limit(self) -> Self {
        Self { left: usize::MAX - 1, ..self }
    }

    /// Makes `from..to` a hole, as far as the limit lets it. Gives where it got to.
    pub(crate) fn clear<V: View>(
        &mut self,
        txn: &mut Transaction<'_, V>,
        from: u64,
        to: u64,
    ) -> Result<u64, ViewError> {
        if from >= to {
            return Ok(to);
        }
        self.cut(txn, from)?;
        self.cut(txn, to)?;
        let range = Range { from: key::extent(self.inode, from), to: key::extent(self.inode, to) };
        let mut page = txn.rows.page(&range, self.left + 1)?;
        let reached = page.get(self.left).map_or(Ok(to), |(key, _)| key::offset_of(key))?;
        page.truncate(self.left);
        let mut removed: Vec<ExtentRow> = Vec::with_capacity(page.len());
        for (key, value) in page {
            removed.push(codec::decode(&key, &value)?);
            txn.remove(key);
        }
        // Consecutive extents of one block update its row once.
        for run in removed.chunk_by(|first, second| first.block == second.block) {
            let bytes = run.iter().map(|extent| extent.length.get()).sum();
            release(txn, run[0].block, ByteSize::new(bytes), self.due)?;
            // Fewer than are there where holes were not counted yet.
            self.held = self.held.saturating_sub(bytes);
        }
        self.extents -= removed.len() as u64;
        self.left -= removed.len();
        Ok(reached)
    }

    /// Puts an extent where nothing is.
    pub(crate) fn insert<V: View>(&mut self, txn: &mut Transaction<'_, V>, offset: u64, extent: ExtentRow) {
        txn.put(key::extent(self.inode, offset), &extent);
        self.extents += 1;
        self.held += extent.length.get();
    }

    /// Sees to it that no extent lies on both sides of `at`.
    fn cut<V: View>(&mut self, txn: &mut Transaction<'_, V>, at: u64) -> Result<(), ViewError> {
        let Some((offset, extent)) = before(&txn.rows, self.inode, at)? else { return Ok(()) };
        if offset + extent.length.get() <= at {
            return Ok(());
        }
        let head = at - offset;
        self.held = self.held.saturating_sub(extent.length.get() - head);
        txn.put(key::extent(self.inode, offset), &ExtentRow { length: ByteSize::new(head), ..extent });
        self.insert(txn, at, part(&extent, head, extent.length.get()));
        Ok(())
    }
}

/// The bytes `from..to` of an extent.
fn part(extent: &ExtentRow, from: u64, to: u64) -> ExtentRow {
    ExtentRow {
        block: extent.block,
        length: ByteSize::new(to - from),
        block_offset: BlockOffset::new(extent.block_offset.get() + from),
    }
}

/// The last extent that begins before `offset`.
pub(crate) fn before(view: &impl View, inode: InodeId, offset: u64) -> Result<Option<(u64, ExtentRow)>, ViewError> {
    let last = view.last(&key::extent(inode, 0), &key::extent(inode, offset))?;
    last.map(|(key, value)| Ok((key::offset_of(&key)?, codec::decode(&key, &value)?))).transpose()
}

/// At most `limit` extents that hold bytes of `from..to`, cut to that range. None of them is of a block being written.
pub(crate) fn within(
    view: &impl View,
    inode: InodeId,
    (from, to): (u64, u64),
    limit: usize,
) -> Result<Vec<(u64, ExtentRow)>, ViewError> {
    let mut found = Vec::new();
    if from >= to || limit == 0 {
        return Ok(found);
    }
    if let Some((offset, extent)) = before(view, inode, from)?
        && offset + extent.length.get() > from
    {
        let end = extent.length.get().min(to - offset);
        found.push((from, part(&extent, from - offset, end)));
    }
    let range = Range { from: key::extent(inode, from), to: key::extent(inode, to) };
    for (key, value) in view.page(&range, limit - found.len())? {
        let offset = key::offset_of(&key)?;
        let extent: ExtentRow = codec::decode(&key, &value)?;
        found.push((offset, part(&extent, 0, extent.length.get().min(to - offset))));
    }
    Ok(found)
}

/// A block is held by one more extent, of a file that asks this of it. It never wants less than another file does.
pub(crate) fn hold<V: View>(
    txn: &mut Transaction<'_, V>,
    block: BlockId,
    bytes: ByteSize,
    wanted: BlockRequirements,
) -> Result<(), ViewError> {
    let mut row: BlockRow = txn.rows.need(&key::block(block))?;
    row.live = ByteSize::new(row.live.get() + bytes.get());
    raise(txn, block, &mut row, wanted);
    txn.put_block(block, &row);
    Ok(())
}

/// A block is in a file that asks this of it.
pub(crate) fn raise<V: View>(
    txn: &mut Transaction<'_, V>,
    block: BlockId,
    row: &mut BlockRow,
    wanted: BlockRequirements,
) {
    row.set_wanted(row.wanted().and(wanted));
    if row.missing() > 0 {
        txn.effect(Effect::ReplicationShort(block));
    }
}

/// Subtracts the bytes of removed extents from their block, and drops it if no others remain (invariant 2).
pub(crate) fn release<V: View>(
    txn: &mut Transaction<'_, V>,
    block: BlockId,
    bytes: ByteSize,
    due: Timestamp,
) -> Result<(), ViewError> {
    let key = key::block(block);
    let mut row: BlockRow = txn.rows.need(&key)?;
    let left = row.live.get().checked_sub(bytes.get()).ok_or_else(|| ViewError::Row {
        key: key::show(&key),
        reason: format!("{} live bytes are fewer than those of removed extents, {bytes}", row.live),
    })?;
    if row.state == BlockState::Writing || (left == 0 && txn.system.snapshots.is_none()) {
        drop_block(txn, block, &row, due);
        return Ok(());
    }
    row.live = ByteSize::new(left);
    txn.put_block(block, &row);
    if left == 0 {
        txn.release_later(block, due);
    }
    Ok(())
}

/// A block goes, and its replicas leave the disks at `due`. A member of a stripe is only marked as dead, because the others need it.
pub(crate) fn drop_block<V: View>(txn: &mut Transaction<'_, V>, block: BlockId, row: &BlockRow, due: Timestamp) {
    if row.stripe.is_some() {
        let dead = BlockRow { live: ByteSize::ZERO, dead_at: Some(txn.now), delete_at: Some(due), ..row.clone() };
        txn.put_block(block, &dead);
        return;
    }
    let removed = DeletedReplica { due, block, generation: row.newest_generation() };
    // Those that are leaving have their removal scheduled already.
    for location in row.replicas.iter().chain(&row.bad) {
        txn.schedule_removal(*location, &removed, Some(row.length));
    }
    txn.remove(key::block(block));
    txn.system.blocks -= 1;
}
