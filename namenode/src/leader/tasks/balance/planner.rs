//! Finds the next batch of moves. The volumes above their share take turns, so that all of them send at the same time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use namespace::balance::{self, BalanceMove, BalancePlanner};
use namespace::replica_index::{self, BlockCursor};
use namespace::stripe::ProtectedData;
use namespace::view::{View, ViewError};
use types::{BlockId, StorageId};

use crate::datanodes::DatanodeRegistry;

/// The moves of one batch.
const BATCH: usize = 10_000;
/// The rows of one step, and of one turn of a volume.
const PAGE: usize = 1000;
const TURN: usize = 8;
/// A volume within the threshold loses its turn after this many without a move. Its surplus is probably smaller than its blocks.
const MAX_FRUITLESS_TURNS: u32 = 128;

/// The position of the search in each volume. `None` stands for all volumes while the replica index is incomplete.
pub(super) type SearchPositions = BTreeMap<Option<StorageId>, BlockCursor>;

#[derive(Debug, Default)]
pub(crate) struct MovePlanner {
    /// Without the replica index, the bytes of the volumes are added up from all blocks.
    weighing: BlockCursor,
    used: BTreeMap<StorageId, u64>,
    plan: Option<BalancePlanner>,
    /// The sources to search, each with its number of consecutive turns without a move.
    sources: VecDeque<(Option<StorageId>, u32)>,
    positions: SearchPositions,
    is_resumed: bool,
    moves: VecDeque<BalanceMove>,
    /// The first block of all data that has a move.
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
        state: &impl View,
        datanodes: &DatanodeRegistry,
        threshold_permille: u32,
    ) -> Result<Option<MoveBatch>, ViewError> {
        let Some(plan) = &mut self.plan else {
            return self.weigh(state, datanodes, threshold_permille).map(|()| None);
        };
        let facts = datanodes.repair_facts();
        let mut rows = 0;
        while rows < PAGE
            && self.moves.len() < BATCH
            && let Some((storage, fruitless)) = self.sources.pop_front()
        {
            let is_useful = match storage.and_then(|storage| plan.volume(storage)) {
                Some(volume) => plan.is_source(volume) && (fruitless < MAX_FRUITLESS_TURNS || plan.is_outside(volume)),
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
            for data in cursor.next_data(state, if storage.is_some() { TURN } else { PAGE })? {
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
                self.sources.push_back((storage, if self.moves.len() > before { 0 } else { fruitless + 1 }));
            }
        }
        Ok(if self.sources.is_empty() || self.moves.len() >= BATCH { self.finish() } else { None })
    }

    /// Ends the search, and estimates what it has not planned. Returns `None` while the volumes are being weighed.
    pub(crate) fn finish(&mut self) -> Option<MoveBatch> {
        let mut plan = self.plan.take()?;
        let Self { sources, positions, is_resumed, moves, .. } = std::mem::take(self);
        let (later_bytes, positions) =
            if sources.is_empty() { Default::default() } else { (plan.estimate_rest(), positions) };
        Some(MoveBatch { plan, moves, later_bytes, positions, is_resumed })
    }

    fn weigh(
        &mut self,
        state: &impl View,
        datanodes: &DatanodeRegistry,
        threshold_permille: u32,
    ) -> Result<(), ViewError> {
        let indexed = replica_index::volume_bytes(state)?;
        if indexed.is_none() {
            self.weighing
                .next_blocks(state, PAGE)?
                .iter()
                .for_each(|(_, row)| balance::add_block_usage(row, &mut self.used));
            if !self.weighing.is_finished() {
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
