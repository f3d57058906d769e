//! Selects the extents of blocks that are largely unused. Once they are rewritten, these blocks are freed.
//!
//! With the thresholds here, and stripes that are retired when a quarter of their members' bytes are dead, blocks take less than twice the
//! space that their used bytes need. At most two bytes are rewritten for each byte that is freed.

use types::checksum::CHUNK;
use types::{BlockOffset, ByteSize, InodeId};

use super::{ExtentRun, MAX_RUN_BYTES};
use crate::model::limits::MAX_JOINED;
use crate::model::{BlockRow, JoinedExtent};

#[cfg(test)]
mod tests;

/// The unused share of a replicated block, and of a coded one, at which it is rewritten.
const REPLICATED_SHARE: (u64, u64) = (9, 20);
const CODED_SHARE: (u64, u64) = (1, 3);

/// Returns whether a block is to be freed by rewriting the extents that refer to it.
pub fn is_sparse(row: &BlockRow) -> bool {
    let (part, whole) = if row.stripe.is_some() { CODED_SHARE } else { REPLICATED_SHARE };
    let unused = row.unused_bytes();
    unused >= CHUNK as u64 && unused * whole >= row.length.get() * part
}

/// Receives the extents of sparse blocks in the order of files and offsets, and groups them into runs.
#[derive(Debug, Default)]
pub struct SparsePlanner {
    run: Option<ExtentRun>,
    bytes: u64,
}

impl SparsePlanner {
    /// Adds an extent, and returns the run that is complete before it. A run may be longer than a block: see [`ExtentRun::split_off`].
    pub fn next(&mut self, inode: InodeId, extent: JoinedExtent) -> Option<ExtentRun> {
        let is_complete = |run: &mut ExtentRun| {
            run.inode != inode
                || run.pieces.len() == MAX_JOINED
                || self.bytes + extent.length.get() > MAX_RUN_BYTES.get()
        };
        let complete = self.run.take_if(is_complete);
        self.bytes = extent.length.get() + if self.run.is_some() { self.bytes } else { 0 };
        self.run.get_or_insert_with(|| ExtentRun { inode, pieces: Vec::new() }).pieces.push(extent);
        complete
    }

    /// Returns the last run.
    pub const fn end(&mut self) -> Option<ExtentRun> {
        self.run.take()
    }
}

impl ExtentRun {
    /// Shortens the run to the block size of its file, and returns the rest.
    pub fn split_off(&mut self, block_size: ByteSize) -> Option<Self> {
        let mut room = block_size.min(MAX_RUN_BYTES).get();
        let first_excess = self.pieces.iter().position(|piece| {
            let fits = piece.length.get() <= room;
            room -= if fits { piece.length.get() } else { 0 };
            !fits
        })?;
        let mut rest = self.pieces.split_off(first_excess);
        if room > 0 {
            let whole = rest[0];
            self.pieces.push(JoinedExtent { length: ByteSize::new(room), ..whole });
            rest[0] = JoinedExtent {
                offset: whole.offset + room,
                length: ByteSize::new(whole.length.get() - room),
                block: whole.block,
                block_offset: BlockOffset::new(whole.block_offset.get() + room),
            };
        }
        Some(Self { inode: self.inode, pieces: rest })
    }
}
