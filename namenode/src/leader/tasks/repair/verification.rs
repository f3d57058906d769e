//! Verifies the remaining replicas before a surplus one is removed. Undetected damage would otherwise cost the last good replica.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use crossbeam_channel::{Receiver, Sender, unbounded};
use namespace::row::{BlockLocation, BlockRow};
use types::{BlockId, StorageId};

use crate::leader::evidence::LIFETIME;
use crate::leader::orders::{DatanodeOrders, VerificationResult};

/// The limit on concurrently verified blocks in a small cluster. Verifications share the datanodes' queues with
/// repairs.
const MIN_RUNNING: usize = 128;
const VOLUMES_PER_BLOCK: usize = 4;
/// The maximum number of queued blocks. The next scan finds the rest.
const MAX_WAITING: usize = 100_000;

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

    /// Records results, and returns the blocks to plan again: the verified ones, and queued ones that can start now.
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
        let capacity = self.limit.saturating_sub(self.running.len());
        ready.extend(std::iter::from_fn(|| self.waiting.pop_first()).take(capacity));
        ready
    }

    /// Returns whether all these replicas were recently verified, which permits one removal. Otherwise orders or queues
    /// their verification.
    pub(super) fn confirm(
        &mut self,
        orders: &DatanodeOrders,
        block: BlockId,
        row: &BlockRow,
        remaining: &[BlockLocation],
    ) -> bool {
        match self.blocks.get(&block) {
            Some(verification) if !verification.pending.is_empty() => return false,
            Some(verification) if remaining.iter().all(|location| verification.good.contains(&location.storage)) => {
                self.blocks.remove(&block);
                return true;
            }
            Some(_) | None => {}
        }
        if self.running.len() < self.limit {
            self.running.insert(block);
            remaining.iter().for_each(|location| orders.verify(*location, block, row, self.results.0.clone()));
            let pending = remaining.iter().map(|location| location.storage).collect();
            self.blocks.insert(block, BlockVerification { started: Instant::now(), pending, good: BTreeSet::new() });
        } else if self.waiting.len() < MAX_WAITING {
            self.waiting.insert(block);
        }
        false
    }
}
