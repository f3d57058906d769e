//! The two passes over the blocks of some volumes: one adds up digests, the other collects what the state expects in some buckets.

use std::collections::BTreeMap;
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

use super::{PAGE, Waiting};
use crate::leader::inventories::InventoryBucket;

type Sums = Vec<(Digest, u64)>;

pub(super) struct Summing {
    pub(super) started: Instant,
    pub(super) cursor: BlockCursor,
    pub(super) disks: BTreeMap<StorageId, Vec<Digest>>,
    pub(super) sums: BTreeMap<StorageId, Sums>,
}

pub(super) struct Collecting {
    pub(super) cursor: BlockCursor,
    pub(super) expected: BTreeMap<InventoryBucket, Collected>,
    /// Storages whose removals are still to be read, and the last one read of the first of them.
    pub(super) removals: Vec<StorageId>,
    pub(super) last_removal: Option<DeletedReplica>,
}

pub(super) struct Collected {
    pub(super) digests: Option<(Digest, Digest)>,
    pub(super) expected: BTreeMap<BlockId, ExpectedState>,
}

impl Summing {
    pub(super) fn new(disks: BTreeMap<StorageId, Vec<Digest>>, cursor: BlockCursor) -> Self {
        let sums = disks.keys().map(|storage| (*storage, vec![(Digest::default(), 0); BUCKETS])).collect();
        Self { started: Instant::now(), cursor, disks, sums }
    }

    /// True: that was the last page.
    pub(super) fn page(&mut self, state: &impl View) -> Result<bool, ViewError> {
        let page = self.cursor.next_blocks(state, PAGE)?;
        for (block, row) in &page {
            let stored = Stored { block: *block, generation: row.generation, length: row.length };
            for location in kept(row) {
                if let Some(sums) = self.sums.get_mut(&location.storage) {
                    let (digest, replicas) = &mut sums[Bucket::of(*block).index()];
                    digest.add(&stored);
                    *replicas += 1;
                }
            }
        }
        Ok(self.cursor.is_finished())
    }

    pub(super) fn differences(
        &self,
        settled: &mut BTreeMap<InventoryBucket, (Digest, Digest)>,
        waiting: &mut BTreeMap<InventoryBucket, Waiting>,
    ) {
        let mut differing = 0;
        for (storage, sums) in &self.sums {
            let disk = &self.disks[storage];
            for bucket in Bucket::all() {
                let place = (*storage, bucket);
                let ((state, replicas), disk) = (sums[bucket.index()], disk[bucket.index()]);
                if state == disk {
                    settled.remove(&place);
                } else if settled.get(&place) != Some(&(disk, state)) {
                    differing += 1;
                    settled.remove(&place);
                    waiting.insert(place, Waiting { replicas: replicas.max(1), digests: Some((disk, state)) });
                }
            }
        }
        let (storages, took) = (self.sums.len(), self.started.elapsed());
        debug!(storages, differing, ?took, "storage digests compared");
    }
}

/// The complete replicas that a row says are on disks.
fn kept(row: &BlockRow) -> impl Iterator<Item = &BlockLocation> {
    let written = row.state == BlockState::Committed;
    row.replicas.iter().chain(&row.bad).filter(move |_| written)
}

impl Collecting {
    /// True: that was the last page.
    pub(super) fn page(&mut self, state: &impl View) -> Result<bool, ViewError> {
        if !self.cursor.is_finished() {
            self.blocks(state)?;
        } else if let Some(storage) = self.removals.last().copied() {
            self.removals_of(state, storage)?;
        }
        Ok(self.cursor.is_finished() && self.removals.is_empty())
    }

    fn blocks(&mut self, state: &impl View) -> Result<(), ViewError> {
        let page = self.cursor.next_blocks(state, PAGE)?;
        for (block, row) in &page {
            let bucket = Bucket::of(*block);
            for location in kept(row) {
                let Some(collected) = self.expected.get_mut(&(location.storage, bucket)) else { continue };
                let (generation, length, bad) = (row.generation, row.length, row.bad.contains(location));
                collected.expected.insert(*block, ExpectedState::Kept { generation, length, bad });
            }
        }
        Ok(())
    }

    /// Read last: what was listed and is scheduled for deletion by now may be gone from the disk.
    fn removals_of(&mut self, state: &impl View, storage: StorageId) -> Result<(), ViewError> {
        let page = query::removals(state, storage, self.last_removal.as_ref(), PAGE)?;
        for removal in &page {
            if let Some(collected) = self.expected.get_mut(&(storage, Bucket::of(removal.block))) {
                collected.expected.insert(removal.block, ExpectedState::Leaving { generation: removal.generation });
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
