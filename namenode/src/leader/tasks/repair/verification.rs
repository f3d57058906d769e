//! Verifies the remaining replicas before a surplus one is removed. Undetected damage would otherwise cost the last good replica.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender, unbounded};
use namespace::row::{BlockLocation, BlockRow};
use types::{BlockId, StorageId};

use crate::leader::orders::{DatanodeOrders, VerificationResult};

/// Blocks that are being read at a time in a small cluster. Repairs share the queues of the datanodes with them.
const MIN_RUNNING: usize = 128;
const VOLUMES_PER_BLOCK: usize = 4;
/// Blocks that wait for their turn. More are found again by the next scan.
const MAX_WAITING: usize = 100_000;
/// How long a result counts, and how long one is waited for.
const LIFETIME: Duration = Duration::from_secs(120);

pub(super) struct Verifications {
    blocks: BTreeMap<BlockId, BlockVerification>,
    /// The blocks with pending results.
    running: BTreeSet<BlockId>,
    limit: usize,
    waiting: BTreeSet<BlockId>,
    results: (Sender<VerificationResult>, Receiver<VerificationResult>),
}

struct BlockVerification {
    started: Instant,
    pending: BTreeSet<StorageId>,
    good: BTreeSet<StorageId>,
}

impl Default for Verifications {
    fn default() -> Self {
        Self {
            blocks: BTreeMap::new(),
            running: BTreeSet::new(),
            limit: MIN_RUNNING,
            waiting: BTreeSet::new(),
            results: unbounded(),
        }
    }
}

impl Verifications {
    /// Forgets old verifications, and adapts their limit to the number of volumes.
    pub(super) fn expire(&mut self, volumes: usize) {
        self.limit = MIN_RUNNING.max(volumes / VOLUMES_PER_BLOCK);
        self.blocks.retain(|_, verification| verification.started.elapsed() < LIFETIME);
        self.running.retain(|block| self.blocks.contains_key(block));
    }

    /// Records results, and returns the blocks to plan again: those that are verified, and those whose turn it is.
    pub(super) fn advance(&mut self) -> Vec<BlockId> {
        let mut ready = Vec::new();
        for VerificationResult { block, storage, error } in self.results.1.try_iter() {
            let Some(verification) = self.blocks.get_mut(&block) else { continue };
            if error.is_some() {
                self.blocks.remove(&block);
                self.running.remove(&block);
            } else if verification.pending.remove(&storage) {
                verification.good.insert(storage);
                if verification.pending.is_empty() {
                    self.running.remove(&block);
                    ready.push(block);
                }
            }
        }
        let room = self.limit.saturating_sub(self.running.len());
        ready.extend(std::iter::from_fn(|| self.waiting.pop_first()).take(room));
        ready
    }

    /// Returns whether all of these replicas were just found good, which covers one removal. Otherwise has them read.
    pub(super) fn confirm(
        &mut self,
        orders: &DatanodeOrders,
        block: BlockId,
        row: &BlockRow,
        staying: &[BlockLocation],
    ) -> bool {
        match self.blocks.get(&block) {
            Some(verification) if !verification.pending.is_empty() => return false,
            Some(verification) if staying.iter().all(|location| verification.good.contains(&location.storage)) => {
                self.blocks.remove(&block);
                return true;
            }
            Some(_) | None => {}
        }
        if self.running.len() < self.limit {
            self.running.insert(block);
            staying.iter().for_each(|location| orders.verify(*location, block, row, self.results.0.clone()));
            let pending = staying.iter().map(|location| location.storage).collect();
            self.blocks.insert(block, BlockVerification { started: Instant::now(), pending, good: BTreeSet::new() });
        } else if self.waiting.len() < MAX_WAITING {
            self.waiting.insert(block);
        }
        false
    }
}
