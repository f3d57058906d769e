//! Summarizes the replicas of a volume with a digest, a count and a size for each bucket. Every change updates the
//! summary, and a periodic recount detects external changes.
//!
//! 1. A count is valid only if the bucket did not change while it was counted.
//! 2. Every change is numbered, and stays in the change log until a leader acknowledges it. On overflow the oldest
//!    changes are dropped, which the leader detects from the gap in the numbers.

use std::collections::VecDeque;

use nonpoison::{Mutex, MutexGuard};
use types::inventory::{BUCKETS, Bucket, Digest, ReplicaChange, Stored};
use types::{BlockId, GenStamp};

use crate::identity::VolumeUsage;

/// The capacity of the change log. A leader that has missed changes compares the whole volume.
const MAX_LOG: usize = 1 << 16;
/// The number of attempts to count a bucket that changes concurrently.
pub(super) const ATTEMPTS: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct InventoryBucket {
    pub(super) digest: Digest,
    pub(super) replicas: i64,
    pub(super) bytes: i64,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct BucketState {
    pub(super) sum: InventoryBucket,
    pub(super) counted: bool,
    /// The number of changes in progress.
    in_progress: u32,
    /// A counter that increases at the start and at the end of each change.
    changes: u64,
}

#[derive(Debug)]
pub(super) struct InventoryState {
    pub(super) buckets: Vec<BucketState>,
    /// The number of buckets that have not been counted yet.
    pub(super) uncounted: usize,
    /// The usage that the previous process has saved.
    saved_usage: Option<VolumeUsage>,
    /// The net change since the volume was opened.
    net_change: InventoryBucket,
    /// The number of the first change in `log`.
    pub(super) first: u64,
    pub(super) log: VecDeque<ReplicaChange>,
}

#[derive(Debug)]
pub(super) struct VolumeInventory(Mutex<InventoryState>);

/// A guard for a change in progress. It invalidates every count of its bucket that overlaps it.
#[derive(Debug)]
pub(super) struct ChangeGuard<'a> {
    inventory: &'a VolumeInventory,
    bucket: Bucket,
}

/// The result of counting a bucket.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct BucketCount {
    /// Whether the contents differ from what the recorded changes predict.
    pub(crate) mismatched: bool,
    /// The number of replicas that have disappeared.
    pub(crate) lost: u64,
    /// Whether concurrent changes invalidated every attempt, so that the bucket must be counted again.
    pub(crate) unsettled: bool,
    /// The replicas whose file does not match its name, each with the reason.
    pub(crate) bad: Vec<(BlockId, GenStamp, String)>,
}

impl VolumeInventory {
    pub(super) fn new(saved_usage: Option<VolumeUsage>) -> Self {
        Self(Mutex::new(InventoryState {
            buckets: vec![BucketState::default(); BUCKETS],
            uncounted: BUCKETS,
            saved_usage,
            net_change: InventoryBucket::default(),
            first: 0,
            log: VecDeque::new(),
        }))
    }

    pub(super) fn inventory_state(&self) -> MutexGuard<'_, InventoryState> {
        self.0.lock()
    }

    /// Starts a change. The guard must be held from before a file is created, removed or renamed until the change is
    /// recorded.
    pub(super) fn change(&self, block: BlockId) -> ChangeGuard<'_> {
        let bucket = Bucket::of(block);
        let mut inventory_state = self.inventory_state();
        let state = &mut inventory_state.buckets[bucket.index()];
        state.in_progress += 1;
        state.changes += 1;
        ChangeGuard { inventory: self, bucket }
    }

    pub(super) fn push(&self, delta: ReplicaChange) {
        self.inventory_state().push(delta);
    }

    /// Returns the change counter of the bucket, or `None` while a change is in progress.
    pub(super) fn begin_count(&self, bucket: Bucket) -> Option<u64> {
        let state = self.inventory_state().buckets[bucket.index()];
        (state.in_progress == 0).then_some(state.changes)
    }

    /// Stores a count. Returns whether it differs from the known summary, and the number of missing replicas. Returns
    /// `None` if the bucket has changed since the count began (invariant 1).
    pub(super) fn end_count(&self, bucket: Bucket, changes_at_start: u64, sum: InventoryBucket) -> Option<(bool, u64)> {
        let mut inventory_state = self.inventory_state();
        let state = &mut inventory_state.buckets[bucket.index()];
        if state.in_progress > 0 || state.changes != changes_at_start {
            return None;
        }
        let mismatched = state.counted && state.sum.digest != sum.digest;
        let lost = if mismatched { u64::try_from(state.sum.replicas - sum.replicas).unwrap_or(0) } else { 0 };
        state.sum = sum;
        if !std::mem::replace(&mut state.counted, true) {
            inventory_state.uncounted -= 1;
        }
        if mismatched {
            inventory_state.push(ReplicaChange::BucketMismatch(bucket));
        }
        Some((mismatched, lost))
    }
}

impl InventoryState {
    /// Appends a change, and drops the oldest if the log is full (invariant 2).
    fn push(&mut self, delta: ReplicaChange) {
        if self.log.len() >= MAX_LOG {
            self.log.pop_front();
            self.first += 1;
        }
        self.log.push_back(delta);
    }

    /// Appends a change unless an equal one is still unacknowledged.
    pub(super) fn push_unique(&mut self, delta: ReplicaChange) {
        if !self.log.contains(&delta) {
            self.push(delta);
        }
    }

    pub(super) fn usage(&self) -> VolumeUsage {
        let sums = self.buckets.iter().map(|state| state.sum);
        let total_summary = sums.fold(InventoryBucket::default(), |total, sum| InventoryBucket {
            digest: total.digest,
            replicas: total.replicas + sum.replicas,
            bytes: total.bytes + sum.bytes,
        });
        let (replicas, bytes) = match self.saved_usage {
            Some(saved_usage) if self.uncounted > 0 => (
                saved_usage.replicas as i64 + self.net_change.replicas,
                saved_usage.bytes as i64 + self.net_change.bytes,
            ),
            Some(_) | None => (total_summary.replicas, total_summary.bytes),
        };
        VolumeUsage { replicas: replicas.max(0) as u64, bytes: bytes.max(0) as u64 }
    }
}

impl ChangeGuard<'_> {
    /// Records a new complete replica that occupies `bytes` on disk.
    pub(super) fn stored(&self, stored: &Stored, bytes: u64) {
        self.update_summary(1, bytes as i64, |digest| digest.add(stored));
        self.inventory.push(ReplicaChange::Stored(*stored));
    }

    /// Records a deleted replica. `stored` comes from its header, and is `None` if that was unreadable.
    pub(super) fn deleted(&self, block: BlockId, generation: GenStamp, stored: Option<&Stored>, bytes: u64) {
        self.update_summary(-1, -(bytes as i64), |digest| stored.into_iter().for_each(|stored| digest.remove(stored)));
        self.inventory.push(ReplicaChange::Deleted { block, generation });
    }

    fn update_summary(&self, replicas: i64, bytes: i64, digest: impl FnOnce(&mut Digest)) {
        let mut inventory_state = self.inventory.inventory_state();
        inventory_state.net_change.replicas += replicas;
        inventory_state.net_change.bytes += bytes;
        let sum = &mut inventory_state.buckets[self.bucket.index()].sum;
        sum.replicas += replicas;
        sum.bytes += bytes;
        digest(&mut sum.digest);
    }
}

impl Drop for ChangeGuard<'_> {
    fn drop(&mut self) {
        let mut inventory_state = self.inventory.inventory_state();
        let state = &mut inventory_state.buckets[self.bucket.index()];
        state.in_progress -= 1;
        state.changes += 1;
    }
}
