//! Plans the next batch of moves. Overfull volumes are visited round-robin, so that all of them send concurrently.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use namespace::balance::{self, BalanceMove, BalancePlanner};
use namespace::replica_index::{self, BlockCursor};
use namespace::stripe::ProtectedData;
use namespace::view::{View, ViewError};
use types::{BlockId, StorageId};

use crate::datanodes::DatanodeRegistry;

/// The maximum number of moves in a batch.
const BATCH: usize = 10_000;
/// The number of rows read per step, and per visit to a volume.
const PAGE: usize = 1000;
const ROWS_PER_VISIT: usize = 8;
/// A volume within the threshold is skipped after this many visits without a move. Its surplus is probably smaller than
/// its blocks.
const MAX_EMPTY_VISITS: u32 = 128;

/// The position of the search in each volume. `None` stands for all volumes while the replica index is incomplete.
pub(super) type SearchPositions = BTreeMap<Option<StorageId>, BlockCursor>;

#[derive(Debug, Default)]
pub(crate) struct MovePlanner {
    /// The scan that sums the usage of the volumes while the replica index is incomplete.
    usage_cursor: BlockCursor,
    used: BTreeMap<StorageId, u64>,
    plan: Option<BalancePlanner>,
    /// The sources to search, each with its number of consecutive visits without a move.
    sources: VecDeque<(Option<StorageId>, u32)>,
    positions: SearchPositions,
    is_resumed: bool,
    moves: VecDeque<BalanceMove>,
    /// The blocks and stripes that already have a move. A stripe is identified by its first block.
    planned: BTreeSet<BlockId>,
}

/// The result of a [`MovePlanner`].
#[derive(Debug)]
pub(crate) struct MoveBatch {
    /// The volumes after the whole balance.
    pub(crate) plan: BalancePlanner,
    pub(crate) moves: VecDeque<BalanceMove>,
    /// The estimated bytes of the later batches.
    pub(crate) later_bytes: u64,
    pub(super) positions: SearchPositions,
    /// Set if the search has skipped the blocks that earlier batches have examined.
    pub(super) is_resumed: bool,
}

impl MovePlanner {
    pub(super) fn resume(positions: SearchPositions) -> Self {
        Self { is_resumed: !positions.is_empty(), positions, ..Self::default() }
    }

    /// Reads one more page, and returns the batch once it is complete.
    pub(crate) fn step(
        &mut self,
        state: &dyn View,
        datanodes: &DatanodeRegistry,
        threshold_permille: u32,
    ) -> Result<Option<MoveBatch>, ViewError> {
        let Some(plan) = &mut self.plan else {
            return self.compute_usage(state, datanodes, threshold_permille).map(|()| None);
        };
        let facts = datanodes.repair_facts();
        let mut rows = 0;
        while rows < PAGE
            && self.moves.len() < BATCH
            && let Some((storage, empty_visits)) = self.sources.pop_front()
        {
            let is_useful = match storage.and_then(|storage| plan.volume(storage)) {
                Some(volume) => plan.is_source(volume) && (empty_visits < MAX_EMPTY_VISITS || plan.is_outside(volume)),
                None => !plan.is_even(),
            };
            if !is_useful {
                continue;
            }
            let mut cursor = match (self.positions.remove(&storage), storage) {
                (Some(cursor), _) => cursor,
                (None, Some(storage)) => BlockCursor::on_volumes(state, vec![storage])?,
                (None, None) => BlockCursor::all(),
            };
            let before = self.moves.len();
            rows += 1;
            for data in cursor.next_data(state, if storage.is_some() { ROWS_PER_VISIT } else { PAGE })? {
                rows += data.blocks().count();
                let Some((first, _)) = data.blocks().next().filter(|(first, _)| !self.planned.contains(first)) else {
                    continue;
                };
                let step = match &data {
                    ProtectedData::Block(block, row) => plan.consider(*block, row, &facts),
                    ProtectedData::Stripe(stripe) => plan.consider_stripe(stripe, &facts),
                };
                self.planned.extend(step.map(|_| first));
                self.moves.extend(step);
            }
            if !cursor.is_finished() {
                self.positions.insert(storage, cursor);
                self.sources.push_back((storage, if self.moves.len() > before { 0 } else { empty_visits + 1 }));
            }
        }
        Ok(if self.sources.is_empty() || self.moves.len() >= BATCH { self.finish() } else { None })
    }

    /// Ends the search, and estimates the remaining bytes. Returns `None` while volume usage is still being computed.
    pub(crate) fn finish(&mut self) -> Option<MoveBatch> {
        let mut plan = self.plan.take()?;
        let Self { sources, positions, is_resumed, moves, .. } = std::mem::take(self);
        let (later_bytes, positions) =
            if sources.is_empty() { Default::default() } else { (plan.estimate_rest(), positions) };
        Some(MoveBatch { plan, moves, later_bytes, positions, is_resumed })
    }

    fn compute_usage(
        &mut self,
        state: &dyn View,
        datanodes: &DatanodeRegistry,
        threshold_permille: u32,
    ) -> Result<(), ViewError> {
        let indexed = replica_index::volume_bytes(state)?;
        if indexed.is_none() {
            self.usage_cursor
                .next_blocks(state, PAGE)?
                .iter()
                .for_each(|(_, row)| balance::add_block_usage(row, &mut self.used));
            if !self.usage_cursor.is_finished() {
                return Ok(());
            }
        }
        let used = indexed.as_ref().unwrap_or(&self.used);
        let plan = BalancePlanner::new(&datanodes.balance_facts(used), used, threshold_permille);
        let mut sources: Vec<_> = plan.volumes().filter(|volume| plan.is_source(volume)).collect();
        sources.sort_by_cached_key(|volume| Reverse(volume.fullness()));
        self.sources = match indexed {
            Some(_) => sources.into_iter().map(|volume| (Some(volume.location.storage), 0)).collect(),
            None => [(None, 0)].into(),
        };
        self.plan = Some(plan);
        Ok(())
    }
}
