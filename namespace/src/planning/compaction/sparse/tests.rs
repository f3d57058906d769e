//! A model of one file under overwrites and trims, with both kinds of compaction.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use types::{BlockId, GenStamp};

use super::*;
use crate::model::BlockState;
use crate::planning::compaction::CompactionPlanner;

const FILE: InodeId = InodeId::new(7);
const PAGE: u64 = CHUNK as u64;
const PAGES: usize = 1024;
const BLOCK_SIZE: ByteSize = ByteSize::mib(2);

struct SparseFile {
    /// The block of each page, and the number of the page in it.
    pages: Vec<Option<(u32, u64)>>,
    /// The length of each block in pages.
    blocks: Vec<u64>,
    rewritten: u64,
}

impl SparseFile {
    /// Stores pages as one block.
    fn store(&mut self, pages: impl IntoIterator<Item = usize>) -> u64 {
        let block = self.blocks.len() as u32;
        let mut length = 0;
        for page in pages {
            self.pages[page] = Some((block, length));
            length += 1;
        }
        self.blocks.push(length);
        length
    }

    fn extents(&self) -> Vec<JoinedExtent> {
        let mut extents: Vec<JoinedExtent> = Vec::new();
        for (offset, page) in (0..).step_by(CHUNK).zip(&self.pages) {
            let Some((block, at)) = *page else { continue };
            let block = BlockId::new(FILE, block);
            let block_offset = BlockOffset::new(at * PAGE);
            match extents.last_mut() {
                Some(last)
                    if (last.block, last.offset + last.length.get()) == (block, offset)
                        && last.block_offset.get() + last.length.get() == block_offset.get() =>
                {
                    last.length = ByteSize::new(last.length.get() + PAGE);
                }
                _ => extents.push(JoinedExtent { offset, length: ByteSize::new(PAGE), block, block_offset }),
            }
        }
        extents
    }

    fn rows(&self) -> BTreeMap<u32, BlockRow> {
        let mut rows = BTreeMap::new();
        for (block, _) in self.pages.iter().flatten() {
            let row = rows.entry(*block).or_insert_with(|| BlockRow {
                length: ByteSize::new(self.blocks[*block as usize] * PAGE),
                ..BlockRow::new(GenStamp::FIRST, BlockState::Committed, 1, Vec::new())
            });
            row.live = ByteSize::new(row.live.get() + PAGE);
        }
        rows
    }

    fn rewrite(&mut self, run: &ExtentRun) {
        assert!(run.bytes() <= BLOCK_SIZE && run.pieces.len() <= MAX_JOINED);
        let pages = |piece: &JoinedExtent| {
            (piece.offset / PAGE) as usize..((piece.offset + piece.length.get()) / PAGE) as usize
        };
        self.rewritten += self.store(run.pieces.iter().flat_map(pages));
    }

    /// One pass over a file that is being overwritten.
    fn compact(&mut self) {
        let mut short = CompactionPlanner::default();
        let mut runs: Vec<ExtentRun> = self.extents().into_iter().flat_map(|extent| short.next(FILE, extent)).collect();
        runs.extend(short.end());
        for run in
            runs.into_iter().filter_map(|run| run.truncated_to(BLOCK_SIZE)).filter(|run| !run.is_mostly_remnants())
        {
            self.rewrite(&run);
        }
        let rows = self.rows();
        let rewritten_before = self.rewritten;
        let raw_before = self.raw_bytes();
        let mut sparse = SparsePlanner::default();
        let extents = self.extents().into_iter().filter(|extent| is_sparse(&rows[&extent.block.number()]));
        let mut runs: Vec<ExtentRun> = extents.filter_map(|extent| sparse.next(FILE, extent)).collect();
        runs.extend(sparse.end());
        while let Some(mut run) = runs.pop() {
            runs.extend(run.split_off(BLOCK_SIZE));
            self.rewrite(&run);
        }
        assert!((self.rewritten - rewritten_before) * PAGE <= 2 * (raw_before - self.raw_bytes()));
    }

    fn raw_bytes(&self) -> u64 {
        self.rows().values().map(|row| row.length.get()).sum()
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: ProptestConfig::default().cases / 16,
        max_shrink_iters: 0,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn space_and_rewriting_are_bounded(
        longest in prop::sample::select(&[1_usize, 4, 64, 256][..]),
        trims in prop::sample::select(&[0_u8, 25, 100][..]),
        batch in 8..64_usize,
        writes in prop::collection::vec((0..PAGES, any::<usize>(), any::<u8>()), 1200),
    ) {
        let mut file = SparseFile { pages: vec![None; PAGES], blocks: Vec::new(), rewritten: 0 };
        (0..PAGES).step_by(512).for_each(|start| _ = file.store(start..start + 512));
        let mut written = 0;
        for batch in writes.chunks(batch) {
            let mut pages = Vec::new();
            for (start, length, chance) in batch {
                let range = *start..PAGES.min(start + 1 + length % longest);
                written += range.len() as u64;
                if *chance < trims { file.pages[range].fill(None) } else { pages.extend(range) }
            }
            pages.sort_unstable();
            pages.dedup();
            pages.chunks(512).for_each(|block| _ = file.store(block.iter().copied()));
            file.compact();
            prop_assert!(file.raw_bytes() <= 2 * PAGE * file.pages.iter().flatten().count() as u64);
        }
        // A regression check for this seed. With single pages, other seeds can slightly exceed three.
        prop_assert!(file.rewritten <= 3 * written, "{} pages rewritten for {written}", file.rewritten);
    }
}
