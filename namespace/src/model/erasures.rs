//! Determines which blocks of a stripe can be read or decoded.

use std::collections::BTreeMap;
use std::ops::Range;

use types::BlockId;

use crate::model::block::{BlockLocation, BlockRow};
use crate::model::stripe::{Stripe, padded};

/// The blocks of a stripe that have no usable replica.
#[derive(Debug)]
pub struct Erasures {
    parity: usize,
    /// The positions in its column of each such block.
    blocks: BTreeMap<BlockId, Range<u64>>,
    columns: usize,
}

impl Erasures {
    pub fn new(stripe: &Stripe, is_usable: impl Fn(&BlockLocation) -> bool) -> Self {
        Self::unless(stripe, |row| row.replicas.iter().any(&is_usable))
    }

    /// Returns the blocks that have no source.
    pub fn unless(stripe: &Stripe, has_source: impl Fn(&BlockRow) -> bool) -> Self {
        let mut blocks = BTreeMap::new();
        let mut columns = 0;
        for column in &stripe.columns {
            let before = blocks.len();
            let mut start = 0;
            for (block, row) in &column.blocks {
                let end = (start + padded(row.length)).min(stripe.column_length.get());
                if !has_source(row) {
                    blocks.insert(*block, start..end);
                }
                start = end;
            }
            columns += usize::from(blocks.len() > before);
        }
        Self { parity: stripe.code.parity(), blocks, columns }
    }

    pub fn contains(&self, block: BlockId) -> bool {
        self.blocks.contains_key(&block)
    }

    /// Returns whether a block has no usable replica, and a part of it cannot be decoded either.
    pub fn is_lost(&self, block: BlockId) -> bool {
        let Some(range) = self.blocks.get(&block).filter(|_| self.columns > self.parity) else { return false };
        let overlapping = || self.blocks.values().filter(|other| other.start < range.end && range.start < other.end);
        let depth =
            |position: u64| overlapping().filter(|other| other.contains(&position)).take(self.parity + 1).count();
        overlapping().any(|other| depth(other.start.max(range.start)) > self.parity)
    }

    /// Returns the members that a file or a snapshot holds, and that are lost.
    pub fn lost_members<'a>(&'a self, stripe: &'a Stripe) -> impl Iterator<Item = BlockId> + 'a {
        stripe.live_members().map(|(block, _)| *block).filter(|block| self.is_lost(*block))
    }
}
