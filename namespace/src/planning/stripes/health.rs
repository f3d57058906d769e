//! Determines which blocks of a stripe can be read, and how many more hosts it may lose.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use types::BlockId;

use crate::model::BlockLocation;
use crate::model::stripe::{Stripe, padded};
use crate::planning::repair::Facts;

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
        let (mut blocks, mut columns) = (BTreeMap::new(), 0);
        for column in &stripe.columns {
            let (before, mut start) = (blocks.len(), 0);
            for (block, row) in &column.blocks {
                let end = (start + padded(row.length)).min(stripe.column_length.get());
                if !row.replicas.iter().any(&is_usable) {
                    blocks.insert(*block, start..end);
                }
                start = end;
            }
            columns += usize::from(blocks.len() > before);
        }
        Self { parity: stripe.code.parity(), blocks, columns }
    }

    /// Returns the blocks without a replica on a live volume.
    pub fn of(stripe: &Stripe, facts: &Facts) -> Self {
        Self::new(stripe, |location| facts.live(location).is_some())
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

/// Returns the number of further hosts whose loss the stripe is certain to survive, or -1 if it has lost a live member.
pub fn margin(stripe: &Stripe, facts: &Facts, is_usable: impl Fn(&BlockLocation) -> bool) -> i8 {
    let erasures = Erasures::new(stripe, &is_usable);
    if erasures.lost_members(stripe).next().is_some() {
        return -1;
    }
    // Blocks that are not at their homes can make several columns depend on one host.
    let mut dependents: BTreeMap<&str, BTreeSet<usize>> = BTreeMap::new();
    for (index, column) in stripe.columns.iter().enumerate() {
        if column.blocks.iter().any(|(block, _)| erasures.contains(*block)) {
            continue;
        }
        for (_, row) in &column.blocks {
            let replica = row.replicas.iter().filter(|at| is_usable(at)).min_by_key(|at| **at != column.home);
            if let Some(member) = replica.and_then(|at| facts.members.get(&at.storage)) {
                dependents.entry(&member.candidate.host).or_default().insert(index);
            }
        }
    }
    let mut losses: Vec<usize> = dependents.values().map(BTreeSet::len).collect();
    losses.sort_unstable();
    let mut lost = erasures.columns;
    let survived = losses.iter().rev().take_while(|columns| {
        lost += **columns;
        lost <= stripe.code.parity()
    });
    survived.count() as i8
}
