//! Selects the extents to compact. A file that was written in small pieces needs one read for each.
//!
//! 1. Only runs of several short, contiguous extents are joined. Long extents are read fast enough.
//! 2. No piece is longer than half of its run. An extent thus at least doubles each time that it is rewritten, so a log
//!    that grows line by line is rewritten only a logarithmic number of times.
//! 3. A joined run becomes one extent, so compaction terminates without keeping any state.
//! 4. A file that is still being overwritten is joined only where at least two fifths of the bytes are new.
//!
//! Module `sparse` selects the extents that keep mostly unused blocks alive.

mod sparse;

use std::collections::BTreeMap;

use types::{BlockId, ByteSize, InodeId};

use crate::model::JoinedExtent;
use crate::model::limits::MAX_JOINED;
pub use sparse::{SparsePlanner, is_sparse};

/// The length below which an extent is worth joining.
pub const SHORT_EXTENT: ByteSize = ByteSize::kib(256);
/// The minimum number of extents in a run.
pub const MIN_RUN_EXTENTS: usize = 16;
/// The maximum length of a run. It bounds the time for which other runs wait.
pub const MAX_RUN_BYTES: ByteSize = ByteSize::mib(16);

/// Pieces of one file in the order of their offsets, which are to become one block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExtentRun {
    pub inode: InodeId,
    pub pieces: Vec<JoinedExtent>,
}

impl ExtentRun {
    pub fn bytes(&self) -> ByteSize {
        ByteSize::new(bytes(&self.pieces))
    }

    /// Returns whether more than three fifths of the run are fragments of longer, partly overwritten extents (invariant
    /// 4).
    pub fn is_mostly_remnants(&self) -> bool {
        // The remnants of one extent have the same distance between their offsets in the file and in the block.
        let mut extents: BTreeMap<(BlockId, u64), (usize, u64)> = BTreeMap::new();
        for piece in &self.pieces {
            let (count, bytes) =
                extents.entry((piece.block, piece.offset.wrapping_sub(piece.block_offset.get()))).or_default();
            *count += 1;
            *bytes += piece.length.get();
        }
        let remnant_bytes: u64 = extents.values().filter(|(count, _)| *count > 1).map(|(_, bytes)| bytes).sum();
        remnant_bytes * 5 > self.bytes().get() * 3
    }

    /// Truncates the run to the pieces that fit in `block_size`. Returns `None` if they are no longer worth joining.
    #[must_use]
    pub fn truncated_to(mut self, block_size: ByteSize) -> Option<Self> {
        let mut remaining = block_size.get();
        let fitting_pieces = self.pieces.iter().take_while(|piece| match remaining.checked_sub(piece.length.get()) {
            Some(rest) => {
                remaining = rest;
                true
            }
            None => false,
        });
        let count = fitting_pieces.count();
        self.pieces.truncate(count);
        is_worth_joining(&self.pieces).then_some(self)
    }
}

/// Finds runs in a stream of extents that is sorted by inode and offset.
#[derive(Debug, Default)]
pub struct CompactionPlanner {
    inode: Option<InodeId>,
    pieces: Vec<JoinedExtent>,
}

impl CompactionPlanner {
    /// Adds the next extent, and returns the runs that end before it.
    pub fn next(&mut self, inode: InodeId, extent: JoinedExtent) -> Vec<ExtentRun> {
        let continues_run = self.inode == Some(inode)
            && self.pieces.last().is_none_or(|last| last.offset + last.length.get() == extent.offset)
            && self.pieces.len() < MAX_JOINED
            && bytes(&self.pieces) + extent.length.get() <= MAX_RUN_BYTES.get();
        let is_short = extent.length > ByteSize::ZERO && extent.length < SHORT_EXTENT;
        let runs = if continues_run && is_short { Vec::new() } else { self.end() };
        if is_short {
            self.inode = Some(inode);
            self.pieces.push(extent);
        }
        runs
    }

    /// Ends the stream, and returns the remaining runs.
    pub fn end(&mut self) -> Vec<ExtentRun> {
        let pieces = std::mem::take(&mut self.pieces);
        let Some(inode) = self.inode.take() else { return Vec::new() };
        let mut runs = Vec::new();
        split_into_runs(&pieces, &mut |pieces| runs.push(ExtentRun { inode, pieces: pieces.to_vec() }));
        runs
    }
}

/// Splits `pieces` around any piece that is too long for its run (invariant 2), and reports the runs worth joining.
fn split_into_runs(pieces: &[JoinedExtent], on_run: &mut impl FnMut(&[JoinedExtent])) {
    let mut stack = vec![pieces];
    while let Some(pieces) = stack.pop() {
        if is_worth_joining(pieces) {
            on_run(pieces);
        } else if pieces.len() >= MIN_RUN_EXTENTS {
            let (longest_index, _) = longest_piece(pieces);
            stack.push(&pieces[longest_index + 1..]);
            stack.push(&pieces[..longest_index]);
        }
    }
}

fn is_worth_joining(pieces: &[JoinedExtent]) -> bool {
    pieces.len() >= MIN_RUN_EXTENTS && longest_piece(pieces).1.saturating_mul(2) <= bytes(pieces)
}

fn bytes(pieces: &[JoinedExtent]) -> u64 {
    pieces.iter().map(|piece| piece.length.get()).sum()
}

/// Returns the index and length of the longest piece.
fn longest_piece(pieces: &[JoinedExtent]) -> (usize, u64) {
    let lengths = pieces.iter().map(|piece| piece.length.get()).enumerate();
    lengths.max_by_key(|(_, length)| *length).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use types::{BlockId, BlockOffset};

    use super::*;

    const FILE: InodeId = InodeId::new(7);

    fn extent(offset: u64, length: u64) -> JoinedExtent {
        let block = BlockId::new(InodeId::new(1), 0);
        JoinedExtent { offset, length: ByteSize::new(length), block, block_offset: BlockOffset::ZERO }
    }

    /// Returns the offset and piece count of each run in a file with these extent lengths. Negative lengths are holes.
    fn plan(extents: &[i64]) -> Vec<(u64, usize)> {
        let mut planner = CompactionPlanner::default();
        let mut offset = 0;
        let mut runs = Vec::new();
        for length in extents {
            if *length > 0 {
                runs.extend(planner.next(FILE, extent(offset, *length as u64)));
            }
            offset += length.unsigned_abs();
        }
        runs.extend(planner.end());
        runs.iter().map(|run| (run.pieces[0].offset, run.pieces.len())).collect()
    }

    /// Checks invariant 1.
    #[test]
    fn contiguous_short_extents_are_joined() {
        assert_eq!(plan(&[100; 15]), []);
        assert_eq!(plan(&[100; 16]), [(0, 16)]);
        let long = SHORT_EXTENT.get() as i64;
        assert_eq!(plan(&[vec![100; 16], vec![long], vec![100; 15]].concat()), [(0, 16)]);
        assert_eq!(plan(&[vec![100; 8], vec![-1], vec![100; 8]].concat()), []);
        assert_eq!(plan(&[vec![100; 20], vec![-50], vec![100; 20]].concat()), [(0, 20), (2050, 20)]);
        assert_eq!(plan(&[long; 40]), []);
    }

    #[test]
    fn run_is_bounded_by_pieces_bytes_and_file() {
        assert_eq!(plan(&[10; MAX_JOINED + 20]), [(0, MAX_JOINED), (10 * MAX_JOINED as u64, 20)]);
        let length = 200 << 10;
        let limit = (MAX_RUN_BYTES.get() / (200 << 10)) as usize;
        assert_eq!(plan(&vec![length; limit + 16]), [(0, limit), (limit as u64 * length as u64, 16)]);
        let mut planner = CompactionPlanner::default();
        for (inode, index) in (0..16).flat_map(|index| [(1, index), (2, index)]) {
            assert_eq!(
                planner.next(InodeId::new(inode), extent(10 * index, 10)),
                [],
                "extents of different files must not be joined"
            );
        }
        assert_eq!(planner.end(), []);
    }

    /// Checks invariant 2.
    #[test]
    fn piece_longer_than_half_its_run_is_excluded() {
        assert_eq!(plan(&[vec![10_000], vec![100; 99]].concat()), [(10_000, 99)]);
        assert_eq!(plan(&[vec![9900], vec![100; 99]].concat()), [(0, 100)]);
        assert_eq!(plan(&[vec![100; 20], vec![200_000], vec![100; 20]].concat()), [(0, 20), (202_000, 20)]);
    }

    #[test]
    fn run_is_truncated_to_block_size() {
        let pieces = |count: u64| (0..count).map(|number| extent(100 * number, 100)).collect::<Vec<_>>();
        let run = ExtentRun { inode: FILE, pieces: pieces(40) };
        assert_eq!(run.clone().truncated_to(ByteSize::new(4000)), Some(run.clone()));
        assert_eq!(
            run.clone().truncated_to(ByteSize::new(1999)),
            Some(ExtentRun { pieces: pieces(19), ..run.clone() })
        );
        assert_eq!(run.truncated_to(ByteSize::new(1599)), None);
    }

    proptest! {
        /// Checks invariants 2 and 3 on a log that is compacted after each batch of lines.
        #[test]
        fn compaction_terminates_with_bounded_rewrites(
            batches in prop::collection::vec(prop::collection::vec(1_u64..3000, 1..200), 1..12),
        ) {
            // The length of each extent, and how often its bytes have been written.
            let mut extents: Vec<(u64, u32)> = Vec::new();
            for batch in batches {
                extents.extend(batch.iter().map(|length| (*length, 0)));
                let mut passes = 0;
                loop {
                    let lengths: Vec<i64> = extents.iter().map(|(length, _)| *length as i64).collect();
                    let runs = plan(&lengths);
                    if runs.is_empty() {
                        break;
                    }
                    passes += 1;
                    prop_assert!(passes < 20);
                    let mut starts = Vec::new();
                    let mut position = 0;
                    for (length, _) in &extents {
                        starts.push(position);
                        position += length;
                    }
                    for (offset, count) in runs.into_iter().rev() {
                        let first = starts.binary_search(&offset).expect("a run starts at an extent");
                        let run_extents: Vec<_> = extents.drain(first..first + count).collect();
                        let length = run_extents.iter().map(|(length, _)| length).sum();
                        let rewrites = run_extents.iter().map(|(_, rewrites)| rewrites + 1).max().expect("a run is not empty");
                        extents.insert(first, (length, rewrites));
                    }
                }
            }
            let max_rewrites = SHORT_EXTENT.get().ilog2() + 1;
            prop_assert!(extents.iter().all(|(_, rewrites)| *rewrites <= max_rewrites), "{extents:?}");
        }
    }
}
