//! Finds missing blocks that belong to no file of the tree. `status` counts them, so a check of the whole cluster must name them.

use std::collections::BTreeSet;

use namespace::fsck::{FindingKind, PathFinding};
use namespace::query;
use namespace::repair::{self, Facts};
use namespace::row::{BlockRow, BlockState};
use namespace::stripe::ProtectedData;
use namespace::stripes::Erasures;
use namespace::view::{View, ViewError};
use types::BlockId;

/// Stands in for their path.
const PLACE: &[u8] = b"(a removed file or an upload; ashlar admin reclaim deletes removed files)";

#[derive(Debug, Default)]
pub(super) struct OutsideBlocks {
    /// The missing blocks of the tree.
    reported: BTreeSet<BlockId>,
    after: Option<BlockId>,
}

impl OutsideBlocks {
    /// Takes in findings of the walk over the tree.
    pub(super) fn note(&mut self, found: &[PathFinding]) {
        self.reported.extend(found.iter().filter_map(|finding| match &finding.what {
            FindingKind::Block { block, health, .. } if health.missing() => Some(*block),
            FindingKind::Block { .. } | FindingKind::Broken(_) => None,
        }));
    }

    /// Checks the next `rows` blocks. Returns whether these were the last.
    pub(super) fn step(
        &mut self,
        state: &impl View,
        facts: &Facts,
        rows: usize,
        found: &mut Vec<PathFinding>,
    ) -> Result<bool, ViewError> {
        let (page, next) = query::protected_data(state, self.after, rows)?;
        self.after = next;
        for (block, row) in page.into_iter().flat_map(|data| missing(data, facts)) {
            if !self.reported.contains(&block) {
                let health = repair::health(&row, facts);
                let what = FindingKind::Block { offset: 0, length: row.length, block, row, health };
                found.push(PathFinding { path: PLACE.to_vec(), inode: block.inode(), what });
            }
        }
        Ok(next.is_none())
    }
}

fn missing(data: ProtectedData, facts: &Facts) -> Vec<(BlockId, BlockRow)> {
    match data {
        ProtectedData::Block(block, row)
            if row.state == BlockState::Committed && repair::health(&row, facts).missing() =>
        {
            vec![(block, row)]
        }
        ProtectedData::Block(..) => Vec::new(),
        ProtectedData::Stripe(stripe) => {
            let erasures = Erasures::of(&stripe, facts);
            stripe.live_members().filter(|(block, _)| erasures.is_lost(*block)).cloned().collect()
        }
    }
}
