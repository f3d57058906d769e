//! Finds missing blocks that belong to no file of the tree. `status` counts them, so a check of the whole cluster must name them.

use std::collections::{BTreeMap, BTreeSet};

use namespace::fsck::{FindingKind, PathFinding};
use namespace::query;
use namespace::repair::{self, ClusterFacts};
use namespace::row::{BlockRow, BlockState};
use namespace::stripe::ProtectedData;
use namespace::stripes::Erasures;
use namespace::view::{View, ViewError};
use types::BlockId;

/// The text reported in place of a path for blocks outside the tree.
const REMOVED_FILE_LABEL: &[u8] = b"(a removed file or an upload; ashlar admin reclaim deletes removed files)";
const DELETED_SNAPSHOT_LABEL: &[u8] = b"(a snapshot that is being deleted)";
/// The maximum number of snapshot blocks whose paths are resolved in one search.
const MAX_PRESERVED: usize = 100_000;

#[derive(Debug, Default)]
pub(super) struct OutsideBlocks {
    /// The missing blocks of the tree.
    reported: BTreeSet<BlockId>,
    /// Missing blocks that snapshots hold, and whose paths are not known yet.
    preserved: BTreeMap<BlockId, BlockRow>,
    after: Option<BlockId>,
}

impl OutsideBlocks {
    /// Records findings of the walk over the tree.
    pub(super) fn record_findings(&mut self, findings: &[PathFinding]) {
        self.reported.extend(findings.iter().filter_map(|finding| match &finding.kind {
            FindingKind::Block { block, health, .. } if health.missing() => Some(*block),
            FindingKind::Block { .. } | FindingKind::Broken(_) => None,
        }));
    }

    /// Checks the next `rows` blocks. Returns whether these were the last.
    pub(super) fn step(
        &mut self,
        state: &dyn View,
        facts: &ClusterFacts,
        rows: usize,
        findings: &mut Vec<PathFinding>,
    ) -> Result<bool, ViewError> {
        let (page, next) = query::protected_data(state, self.after, rows)?;
        self.after = next;
        for (block, row) in page.into_iter().flat_map(|data| missing(data, facts)) {
            match row.preserved {
                _ if self.reported.contains(&block) => {}
                Some(_) => drop(self.preserved.insert(block, row)),
                None => findings.push(finding(REMOVED_FILE_LABEL.to_vec(), (block, row), facts)),
            }
        }
        findings.extend(self.resolve_preserved(state, facts)?);
        Ok(next.is_none())
    }

    /// Returns the findings for the blocks of snapshots, once the scan has ended or has collected enough of them for a search.
    fn resolve_preserved(&mut self, state: &dyn View, facts: &ClusterFacts) -> Result<Vec<PathFinding>, ViewError> {
        if self.after.is_some() && self.preserved.len() < MAX_PRESERVED {
            return Ok(Vec::new());
        }
        let mut paths = query::paths_in_snapshots(state, &self.preserved.keys().copied().collect())?;
        let resolved = |(block, row)| {
            let path = paths.remove(&block).unwrap_or_else(|| DELETED_SNAPSHOT_LABEL.to_vec());
            finding(path, (block, row), facts)
        };
        Ok(std::mem::take(&mut self.preserved).into_iter().map(resolved).collect())
    }
}

fn finding(path: Vec<u8>, (block, row): (BlockId, BlockRow), facts: &ClusterFacts) -> PathFinding {
    let health = repair::health(&row, facts);
    PathFinding {
        path,
        inode: block.inode(),
        kind: FindingKind::Block { offset: 0, length: row.length, block, row, health },
    }
}

fn missing(data: ProtectedData, facts: &ClusterFacts) -> Vec<(BlockId, BlockRow)> {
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

#[cfg(test)]
mod tests {
    use namespace::memory::MemoryView;
    use types::{GenStamp, InodeId};

    use super::*;

    #[test]
    fn blocks_beyond_limit_use_second_search() {
        let mut outside = OutsideBlocks::default();
        let facts = ClusterFacts::default();
        let mut searches = Vec::new();
        for number in 0..=MAX_PRESERVED {
            let block = BlockId::new(InodeId::ROOT, number as u32);
            outside.preserved.insert(block, BlockRow::new(GenStamp::FIRST, BlockState::Committed, 1, Vec::new()));
            outside.after = (number < MAX_PRESERVED).then_some(block);
            let resolved = outside.resolve_preserved(&MemoryView::new(), &facts).expect("readable").len();
            searches.extend((resolved > 0).then_some(resolved));
        }
        assert_eq!(searches, [MAX_PRESERVED, 1]);
    }
}
