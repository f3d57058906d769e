//! Buffers the inventory reports of datanodes between the RPC handler and the task that compares them with the state.
//!
//! 1. A change is acknowledged once it is queued for the task. After a gap, or a new datanode process or leader, the
//!    whole storage is due for comparison.
//! 2. Memory does not grow with the number of blocks: a storage has a fixed number of digests, and few pages are
//!    requested at a time.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};

use namespace::inventory::InventorySlice;
use nonpoison::{Mutex, MutexGuard};
use proto::v1;
use types::inventory::{Bucket, Digest, ReplicaChange};
use types::{BlockId, NodeId, StorageId};

use crate::wire::ReplicaChangeBatch;

/// How long to wait for a page before requesting it again.
const PAGE_RETRY: Duration = Duration::from_secs(5);
/// The maximum number of pages requested in one heartbeat reply.
const MAX_PAGES_PER_REPLY: usize = 16;
/// The maximum number of volumes in one comparison. The digests of each take 8 KiB.
const MAX_READY: usize = if cfg!(test) { 64 } else { 16_384 };

/// One bucket of one storage.
pub(super) type InventoryBucket = (StorageId, Bucket);

#[derive(Debug)]
struct StorageInventory {
    instance: u64,
    node: NodeId,
    /// The sequence number of the next change expected from this datanode process.
    next_sequence: u64,
    /// Whether the whole storage needs a comparison.
    due: bool,
}

#[derive(Debug)]
struct PendingPage {
    after: Option<BlockId>,
    requested_at: Option<Instant>,
}

#[derive(Debug, Default)]
struct InventoryReports {
    storages: HashMap<StorageId, StorageInventory>,
    volumes_by_node: HashMap<NodeId, BTreeSet<StorageId>>,
    /// The digests of volumes that are due.
    ready_digests: BTreeMap<StorageId, Vec<Digest>>,
    pages: HashMap<StorageId, BTreeMap<Bucket, PendingPage>>,
    /// Whether a comparison is in progress.
    is_comparing: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Inventories(Mutex<InventoryReports>);

impl Inventories {
    fn state(&self) -> MutexGuard<'_, InventoryReports> {
        self.0.lock()
    }

    /// Discards all reports when leadership changes.
    pub(super) fn clear(&self) {
        *self.state() = InventoryReports::default();
    }

    /// Passes the new changes of one storage to `enqueue`, which returns `false` if the queue is full. Returns the
    /// sequence number of the first change that was not accepted (invariant 1).
    pub(crate) fn record_changes(
        &self,
        node: NodeId,
        changes: &ReplicaChangeBatch,
        mut enqueue: impl FnMut(ReplicaChange) -> bool,
    ) -> u64 {
        let ReplicaChangeBatch { storage, instance, first, deltas } = changes;
        let state = &mut *self.state();
        let mut new_inventory = || {
            state.volumes_by_node.entry(node).or_default().insert(*storage);
            state.ready_digests.remove(storage);
            StorageInventory { instance: *instance, node, next_sequence: *first, due: true }
        };
        let volume = state.storages.entry(*storage).or_insert_with(&mut new_inventory);
        if (volume.instance, volume.node) != (*instance, node) || volume.next_sequence < *first {
            *volume = new_inventory();
        }
        let duplicates = usize::try_from(volume.next_sequence - first).unwrap_or(usize::MAX);
        for delta in deltas.iter().skip(duplicates) {
            if delta.is_some_and(|delta| !enqueue(delta)) {
                break;
            }
            volume.next_sequence += 1;
        }
        volume.next_sequence
    }

    /// Stores the digests of a storage if it is due and the next comparison has room for it.
    pub(crate) fn record_digests(&self, storage: StorageId, digests: Vec<Digest>) {
        let mut state = self.state();
        if state.ready_digests.len() < MAX_READY && state.storages.get(&storage).is_some_and(|volume| volume.due) {
            state.ready_digests.insert(storage, digests);
        }
    }

    /// Returns the storages whose digests a datanode must send, and the pages that it must list.
    pub(crate) fn requests_for(&self, node: NodeId) -> (Vec<Vec<u8>>, Vec<v1::PageRequest>) {
        let state = &mut *self.state();
        let now = Instant::now();
        let mut digests = Vec::new();
        let mut pages = Vec::new();
        for storage in state.volumes_by_node.get(&node).into_iter().flatten() {
            let Some(volume) = state.storages.get(storage).filter(|volume| volume.node == node) else { continue };
            if volume.due && state.ready_digests.len() < MAX_READY && !state.ready_digests.contains_key(storage) {
                digests.push(storage.as_bytes().to_vec());
            }
            let pending_pages = state.pages.get_mut(storage).into_iter().flatten();
            let due_pages = pending_pages
                .filter(|(_, page)| page.requested_at.is_none_or(|requested_at| now - requested_at >= PAGE_RETRY));
            for (bucket, page) in due_pages.take(MAX_PAGES_PER_REPLY - pages.len()) {
                page.requested_at = Some(now);
                pages.push(v1::PageRequest {
                    storage: storage.as_bytes().to_vec(),
                    bucket: bucket.number(),
                    after: page.after.map(Into::into),
                });
            }
        }
        (digests, pages)
    }

    /// Marks every storage that has reported as due for comparison.
    pub(super) fn mark_all_due(&self) {
        let mut state = self.state();
        state.storages.values_mut().for_each(|volume| volume.due = true);
        state.ready_digests.clear();
    }

    /// Marks the current comparison as complete. All resulting orders must have been issued.
    pub(super) fn end_comparison(&self) {
        self.state().is_comparing = false;
    }

    /// Returns whether these storages have reported and been compared, and no comparison is in progress.
    pub(super) fn are_compared(&self, storages: &BTreeSet<StorageId>) -> bool {
        let state = self.state();
        !state.is_comparing
            && storages.iter().all(|storage| state.storages.get(storage).is_some_and(|volume| !volume.due))
    }

    /// Returns the number of volumes that are due and have sent their digests.
    pub(super) fn count_ready(&self) -> usize {
        self.state().ready_digests.len()
    }

    /// Starts a comparison: returns the digests that have arrived, and marks their storages as no longer due.
    pub(super) fn take_due(&self) -> BTreeMap<StorageId, Vec<Digest>> {
        let mut state = self.state();
        state.is_comparing = true;
        let ready_digests = std::mem::take(&mut state.ready_digests);
        for storage in ready_digests.keys() {
            state.storages.entry(*storage).and_modify(|volume| volume.due = false);
        }
        ready_digests
    }

    /// Returns the datanode that reports a storage.
    pub(super) fn node_of(&self, storage: StorageId) -> Option<NodeId> {
        self.state().storages.get(&storage).map(|volume| volume.node)
    }

    /// Requests the page of a bucket that starts after the block `after`.
    pub(super) fn request_page(&self, (storage, bucket): InventoryBucket, after: Option<BlockId>) {
        self.state().pages.entry(storage).or_default().insert(bucket, PendingPage { after, requested_at: None });
    }

    pub(super) fn cancel_page_request(&self, key: &InventoryBucket) {
        self.state().pages.entry(key.0).or_default().remove(&key.1);
    }

    /// Returns whether `page` is the requested one, and if so removes the request.
    pub(super) fn accept_page(&self, key: &InventoryBucket, page: &InventorySlice) -> bool {
        let mut state = self.state();
        let pages = state.pages.entry(key.0).or_default();
        let is_requested = pages.get(&key.1).is_some_and(|request| request.after == page.after);
        if is_requested {
            pages.remove(&key.1);
        }
        is_requested
    }
}

#[cfg(test)]
mod tests {
    use types::GenStamp;
    use types::InodeId;

    use super::*;

    const STORAGE: StorageId = StorageId::from_bytes([1; 16]);
    const NODE: NodeId = NodeId::new(1);

    fn deleted(inode: u64) -> ReplicaChange {
        ReplicaChange::Deleted { block: BlockId::new(InodeId::new(inode), 0), generation: GenStamp::FIRST }
    }

    fn changes(instance: u64, first: u64, inodes: &[u64]) -> ReplicaChangeBatch {
        let deltas = inodes.iter().map(|inode| (*inode != 0).then(|| deleted(*inode))).collect();
        ReplicaChangeBatch { storage: STORAGE, instance, first, deltas }
    }

    /// Reports changes to a queue of the given capacity. Returns the accepted ones, the next sequence number, and
    /// whether the storage is due.
    fn report(
        inventories: &Inventories,
        capacity: usize,
        changes: &ReplicaChangeBatch,
    ) -> (Vec<ReplicaChange>, u64, bool) {
        let mut accepted_changes = Vec::new();
        let next_sequence = inventories.record_changes(NODE, changes, |delta| {
            let has_capacity = accepted_changes.len() < capacity;
            if has_capacity {
                accepted_changes.push(delta);
            }
            has_capacity
        });
        let is_due = !inventories.requests_for(NODE).0.is_empty();
        inventories.record_digests(STORAGE, Vec::new());
        inventories.take_due();
        (accepted_changes, next_sequence, is_due)
    }

    /// Checks invariant 1.
    #[test]
    fn changes_are_deduplicated_and_gap_forces_comparison() {
        let inventories = Inventories::default();
        assert_eq!(
            report(&inventories, 9, &changes(7, 5, &[1, 2])),
            (vec![deleted(1), deleted(2)], 7, true),
            "the first report makes the storage due"
        );
        assert_eq!(
            report(&inventories, 9, &changes(7, 5, &[1, 2, 3])),
            (vec![deleted(3)], 8, false),
            "two duplicates and one new change"
        );
        assert_eq!(report(&inventories, 0, &changes(7, 8, &[4])), (vec![], 8, false), "the queue is full");
        assert_eq!(report(&inventories, 9, &changes(7, 8, &[4])), (vec![deleted(4)], 9, false));
        assert_eq!(
            report(&inventories, 9, &changes(7, 11, &[6])),
            (vec![deleted(6)], 12, true),
            "9 and 10 are missing"
        );
        assert_eq!(
            report(&inventories, 9, &changes(7, 12, &[0, 7])),
            (vec![deleted(7)], 14, false),
            "an unknown change kind is skipped"
        );
        assert_eq!(report(&inventories, 9, &changes(8, 0, &[])), (vec![], 0, true), "the datanode restarted");
        assert_eq!(report(&inventories, 9, &changes(8, 0, &[])), (vec![], 0, false));
    }

    #[test]
    fn volume_over_limit_stays_due() {
        let inventories = Inventories::default();
        for index in 0..=MAX_READY as u8 {
            let storage = StorageId::from_bytes([index; 16]);
            inventories.record_changes(NODE, &ReplicaChangeBatch { storage, ..changes(7, 0, &[]) }, |_| true);
            inventories.record_digests(storage, Vec::new());
        }
        assert!(inventories.requests_for(NODE).0.is_empty());
        assert_eq!(inventories.take_due().len(), MAX_READY);
        assert_eq!(inventories.requests_for(NODE).0, [[MAX_READY as u8; 16]]);
    }

    #[test]
    fn only_the_requested_page_is_accepted_once() {
        let inventories = Inventories::default();
        report(&inventories, 9, &changes(7, 0, &[]));
        let key = (STORAGE, Bucket::new(3).expect("a bucket"));
        let block = |inode| Some(BlockId::new(InodeId::new(inode), 0));
        inventories.request_page(key, block(1));
        let request = v1::PageRequest { storage: vec![1; 16], bucket: 3, after: block(1).map(Into::into) };
        assert_eq!(inventories.requests_for(NODE), (vec![], vec![request]));
        assert_eq!(inventories.requests_for(NODE), (vec![], vec![]), "a pending request must not be repeated");
        let page = |after| InventorySlice { after, stored: vec![], until: None };
        assert!(!inventories.accept_page(&key, &page(None)));
        assert!(inventories.accept_page(&key, &page(block(1))));
        assert!(!inventories.accept_page(&key, &page(block(1))), "a duplicate page must be rejected");
    }
}
