//! The two passes of an inventory comparison: one computes digests, and the other collects the expected replicas of
//! differing buckets.

use std::collections::{BTreeMap, HashMap};
use std::time::Instant;

use namespace::command::DeletedReplica;
use namespace::inventory::ExpectedState;
use namespace::query;
use namespace::replica_index::BlockCursor;
use namespace::row::{BlockLocation, BlockRow, BlockState};
use namespace::view::{View, ViewError};
use tracing::debug;
use types::inventory::{BUCKETS, Bucket, Digest, Stored};
use types::{BlockId, StorageId};

use super::{DifferingBucket, MAX_WAITING, PAGE};
use crate::leader::inventories::InventoryBucket;

pub(super) struct DigestPass {
    started: Instant,
    cursor: BlockCursor,
    volumes: HashMap<StorageId, VolumeDifference>,
}

struct VolumeDifference {
    /// The digests of the disk, minus the replicas that the state lists.
    buckets: Vec<Digest>,
    replicas: u64,
}

pub(super) struct CollectionPass {
    pub(super) cursor: BlockCursor,
    pub(super) expected: BTreeMap<InventoryBucket, ExpectedBucket>,
    /// The storages whose pending deletions have yet to be read, from the last to the first.
    pub(super) removals: Vec<StorageId>,
    /// The position in the pending deletions of the current storage.
    pub(super) last_removal: Option<DeletedReplica>,
}

pub(super) struct ExpectedBucket {
    pub(super) difference: Option<Digest>,
    pub(super) expected: BTreeMap<BlockId, ExpectedState>,
}

impl DigestPass {
    pub(super) fn new(disks: BTreeMap<StorageId, Vec<Digest>>, cursor: BlockCursor) -> Self {
        let volumes = disks.into_iter().map(|(storage, buckets)| (storage, VolumeDifference { buckets, replicas: 0 }));
        Self { started: Instant::now(), cursor, volumes: volumes.collect() }
    }

    /// Subtracts one page of blocks from the digests. Returns whether the pass is finished.
    pub(super) fn advance(&mut self, state: &dyn View) -> Result<bool, ViewError> {
        let page = self.cursor.next_blocks(state, PAGE)?;
        for (block, row) in &page {
            let stored = Stored { block: *block, generation: row.generation, length: row.length };
            for location in stored_replicas(row) {
                if let Some(volume) = self.volumes.get_mut(&location.storage) {
                    volume.buckets[Bucket::of(*block).index()].remove(&stored);
                    volume.replicas += 1;
                }
            }
        }
        Ok(self.cursor.is_finished())
    }

    /// Moves differing buckets to `differing_buckets`, up to its limit. Returns whether all volumes have been processed.
    pub(super) fn take_differences(
        &mut self,
        harmless_differences: &mut BTreeMap<InventoryBucket, Digest>,
        differing_buckets: &mut BTreeMap<InventoryBucket, DifferingBucket>,
    ) -> bool {
        for (storage, VolumeDifference { buckets, replicas }) in self.volumes.extract_if(|_, _| true).take(PAGE) {
            let first = Bucket::all().next().expect("at least one bucket exists");
            let known_differences =
                harmless_differences.range((storage, first)..).take_while(|((owner, _), _)| *owner == storage);
            let outdated_keys: Vec<_> = known_differences
                .filter(|((_, bucket), digest)| buckets[bucket.index()] != **digest)
                .map(|(key, _)| *key)
                .collect();
            for key in outdated_keys {
                harmless_differences.remove(&key);
            }
            for (bucket, difference) in Bucket::all().zip(buckets) {
                if difference != Digest::default() && !harmless_differences.contains_key(&(storage, bucket)) {
                    let replicas = replicas / BUCKETS as u64 + 1;
                    differing_buckets
                        .insert((storage, bucket), DifferingBucket { replicas, difference: Some(difference) });
                }
            }
            if differing_buckets.len() >= MAX_WAITING {
                break;
            }
        }
        debug!(left = self.volumes.len(), differing = differing_buckets.len(), took = ?self.started.elapsed(), "storage digests compared");
        self.volumes.is_empty()
    }
}

/// Returns the complete replicas that a row lists, including damaged ones.
fn stored_replicas(row: &BlockRow) -> impl Iterator<Item = &BlockLocation> {
    let is_committed = row.state == BlockState::Committed;
    row.replicas.iter().chain(&row.bad).filter(move |_| is_committed)
}

impl CollectionPass {
    /// Reads one page of blocks or pending deletions. Returns whether the pass is finished.
    pub(super) fn advance(&mut self, state: &dyn View) -> Result<bool, ViewError> {
        if !self.cursor.is_finished() {
            self.read_blocks(state)?;
        } else if let Some(storage) = self.removals.last().copied() {
            self.read_removals(state, storage)?;
        }
        Ok(self.cursor.is_finished() && self.removals.is_empty())
    }

    fn read_blocks(&mut self, state: &dyn View) -> Result<(), ViewError> {
        let page = self.cursor.next_blocks(state, PAGE)?;
        for (block, row) in &page {
            let bucket = Bucket::of(*block);
            for location in stored_replicas(row) {
                let Some(expected_bucket) = self.expected.get_mut(&(location.storage, bucket)) else { continue };
                let generation = row.generation;
                let length = row.length;
                let bad = row.bad.contains(location);
                expected_bucket.expected.insert(*block, ExpectedState::Kept { generation, length, bad });
            }
        }
        Ok(())
    }

    /// Reads one page of pending deletions. This must follow the blocks: a replica that was listed then may since have
    /// been scheduled for deletion and left the disk.
    fn read_removals(&mut self, state: &dyn View, storage: StorageId) -> Result<(), ViewError> {
        let page = query::removals(state, storage, self.last_removal.as_ref(), PAGE)?;
        for removal in &page {
            if let Some(expected_bucket) = self.expected.get_mut(&(storage, Bucket::of(removal.block))) {
                expected_bucket
                    .expected
                    .insert(removal.block, ExpectedState::Leaving { generation: removal.generation });
            }
        }
        self.last_removal = page.last().copied();
        if page.len() < PAGE {
            self.removals.pop();
            self.last_removal = None;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsettled_differences_beyond_limit_are_taken_later() {
        let volumes = MAX_WAITING / BUCKETS + 3;
        let storage = |index: usize| StorageId::from_bytes([index as u8; 16]);
        let disks = (0..volumes).map(|index| (storage(index), vec![Digest::new(1); BUCKETS]));
        let mut pass = DigestPass::new(disks.collect(), BlockCursor::all());
        let mut harmless_differences =
            Bucket::all().zip([1, 2]).map(|(bucket, digest)| ((storage(0), bucket), Digest::new(digest))).collect();
        let mut batches = [BTreeMap::new(), BTreeMap::new()];
        assert_eq!(
            batches.each_mut().map(|batch| pass.take_differences(&mut harmless_differences, batch)),
            [false, true]
        );
        assert_eq!((batches[0].len() + batches[1].len(), harmless_differences.len()), (volumes * BUCKETS - 1, 1));
    }
}
