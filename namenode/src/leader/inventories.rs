//! What datanodes report of their disks, between the RPC that takes it in and the task that compares it.
//!
//! 1. A change is acknowledged when the task has it. When some were missed, or the datanode or the leader is a new one,
//!    the whole storage is due for a comparison.
//! 2. Nothing here grows with the number of blocks: a storage has its digests, and a few pages are asked for at a time.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};

use namespace::inventory::Page;
use nonpoison::{Mutex, MutexGuard};
use proto::v1;
use types::inventory::{Bucket, Digest, ReplicaChange};
use types::{BlockId, NodeId, StorageId};

use crate::wire::Deltas;

/// A page that does not come is asked for again after so long.
const ASK_AGAIN: Duration = Duration::from_secs(5);
/// Pages that one answer to a heartbeat asks for.
const PAGES: usize = 16;
/// The volumes of one comparison. The digests of each take 8 KiB.
const MAX_READY: usize = if cfg!(test) { 64 } else { 16_384 };

/// One bucket of one storage.
pub(super) type InventoryBucket = (StorageId, Bucket);

#[derive(Debug)]
struct StorageInventory {
    instance: u64,
    node: NodeId,
    /// The number of the next change, once one instance of the datanode has spoken.
    next: u64,
    /// To be compared as a whole.
    due: bool,
}

#[derive(Debug)]
struct PendingPage {
    after: Option<BlockId>,
    asked: Option<Instant>,
}

#[derive(Debug, Default)]
struct InventoryState {
    storages: HashMap<StorageId, StorageInventory>,
    volumes_of_nodes: HashMap<NodeId, BTreeSet<StorageId>>,
    /// The digests of volumes that are due.
    ready: BTreeMap<StorageId, Vec<Digest>>,
    pages: HashMap<StorageId, BTreeMap<Bucket, PendingPage>>,
    /// Set while the task has storages that it has taken and not compared to the end.
    is_comparing: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Inventories(Mutex<InventoryState>);

impl Inventories {
    fn known(&self) -> MutexGuard<'_, InventoryState> {
        self.0.lock()
    }

    /// A new term: nobody has told anything.
    pub(super) fn clear(&self) {
        *self.known() = InventoryState::default();
    }

    /// Takes in changes of one storage; `take` says whether there was room for one. The answer is the number of the first
    /// that was not taken (invariant 1).
    pub(crate) fn changed(&self, node: NodeId, news: &Deltas, mut take: impl FnMut(ReplicaChange) -> bool) -> u64 {
        let Deltas { storage, instance, first, deltas } = news;
        let known = &mut *self.known();
        let mut fresh = || {
            known.volumes_of_nodes.entry(node).or_default().insert(*storage);
            known.ready.remove(storage);
            StorageInventory { instance: *instance, node, next: *first, due: true }
        };
        let told = known.storages.entry(*storage).or_insert_with(&mut fresh);
        if (told.instance, told.node) != (*instance, node) || told.next < *first {
            *told = fresh();
        }
        let known_already = usize::try_from(told.next - first).unwrap_or(usize::MAX);
        for delta in deltas.iter().skip(known_already) {
            if delta.is_some_and(|delta| !take(delta)) {
                break;
            }
            told.next += 1;
        }
        told.next
    }

    /// The digests of a storage that were asked for.
    pub(crate) fn summed(&self, storage: StorageId, digests: Vec<Digest>) {
        let mut known = self.known();
        if known.ready.len() < MAX_READY && known.storages.get(&storage).is_some_and(|volume| volume.due) {
            known.ready.insert(storage, digests);
        }
    }

    /// What a node is to tell: the digests of storages that are due, and pages.
    pub(crate) fn wanted(&self, node: NodeId) -> (Vec<Vec<u8>>, Vec<v1::PageRequest>) {
        let known = &mut *self.known();
        let now = Instant::now();
        let mut digests = Vec::new();
        let mut pages = Vec::new();
        for storage in known.volumes_of_nodes.get(&node).into_iter().flatten() {
            let Some(volume) = known.storages.get(storage).filter(|volume| volume.node == node) else { continue };
            if volume.due && known.ready.len() < MAX_READY && !known.ready.contains_key(storage) {
                digests.push(storage.as_bytes().to_vec());
            }
            let pending = known.pages.get_mut(storage).into_iter().flatten();
            let open = pending.filter(|(_, page)| page.asked.is_none_or(|asked| now - asked >= ASK_AGAIN));
            for (bucket, page) in open.take(PAGES - pages.len()) {
                page.asked = Some(now);
                pages.push(v1::PageRequest {
                    storage: storage.as_bytes().to_vec(),
                    bucket: bucket.number(),
                    after: page.after.map(Into::into),
                });
            }
        }
        (digests, pages)
    }

    /// Every storage that has told something is due.
    pub(super) fn all_due(&self) {
        let mut known = self.known();
        known.storages.values_mut().for_each(|volume| volume.due = true);
        known.ready.clear();
    }

    /// Records that the task has compared all storages that it has taken, and has ordered everything that follows from that.
    pub(super) fn end_comparison(&self) {
        self.known().is_comparing = false;
    }

    /// Returns whether these storages have reported, and no comparison of them or of others is unfinished.
    pub(super) fn are_compared(&self, storages: &BTreeSet<StorageId>) -> bool {
        let known = self.known();
        !known.is_comparing && storages.iter().all(|storage| known.storages.get(storage).is_some_and(|told| !told.due))
    }

    /// Returns the number of volumes that are due and have sent their digests.
    pub(super) fn count_ready(&self) -> usize {
        self.known().ready.len()
    }

    /// The storages that are due and whose digests are there; they are not due any more.
    pub(super) fn take_due(&self) -> BTreeMap<StorageId, Vec<Digest>> {
        let mut known = self.known();
        known.is_comparing = true;
        let ready = std::mem::take(&mut known.ready);
        for storage in ready.keys() {
            known.storages.entry(*storage).and_modify(|volume| volume.due = false);
        }
        ready
    }

    /// The node that speaks for a storage.
    pub(super) fn node_of(&self, storage: StorageId) -> Option<NodeId> {
        self.known().storages.get(&storage).map(|told| told.node)
    }

    /// Asks for the part of a bucket behind a block.
    pub(super) fn ask(&self, (storage, bucket): InventoryBucket, after: Option<BlockId>) {
        self.known().pages.entry(storage).or_default().insert(bucket, PendingPage { after, asked: None });
    }

    pub(super) fn ask_no_more(&self, place: &InventoryBucket) {
        self.known().pages.entry(place.0).or_default().remove(&place.1);
    }

    /// Whether a page is the one that was asked for; it is not asked for any more.
    pub(super) fn is_answered(&self, place: &InventoryBucket, page: &Page) -> bool {
        let mut known = self.known();
        let pages = known.pages.entry(place.0).or_default();
        let answers = pages.get(&place.1).is_some_and(|ask| ask.after == page.after);
        if answers {
            pages.remove(&place.1);
        }
        answers
    }
}

#[cfg(test)]
mod tests {
    use types::GenStamp;
    use types::InodeId;

    use super::*;

    const STORAGE: StorageId = StorageId::from_bytes([1; 16]);
    const NODE: NodeId = NodeId::new(1);

    fn gone(inode: u64) -> ReplicaChange {
        ReplicaChange::Deleted { block: BlockId::new(InodeId::new(inode), 0), generation: GenStamp::FIRST }
    }

    fn news(instance: u64, first: u64, inodes: &[u64]) -> Deltas {
        let deltas = inodes.iter().map(|inode| (*inode != 0).then(|| gone(*inode))).collect();
        Deltas { storage: STORAGE, instance, first, deltas }
    }

    /// Tells, with room for `room`: what was taken, the number of the next, and whether the storage is due.
    fn tell(inventories: &Inventories, room: usize, news: &Deltas) -> (Vec<ReplicaChange>, u64, bool) {
        let mut taken = Vec::new();
        let next = inventories.changed(NODE, news, |delta| {
            let fits = taken.len() < room;
            if fits {
                taken.push(delta);
            }
            fits
        });
        let due = !inventories.wanted(NODE).0.is_empty();
        inventories.summed(STORAGE, Vec::new());
        inventories.take_due();
        (taken, next, due)
    }

    /// Invariant 1.
    #[test]
    fn changes_are_taken_once_and_a_gap_makes_the_storage_due() {
        let inventories = Inventories::default();
        assert_eq!(tell(&inventories, 9, &news(7, 5, &[1, 2])), (vec![gone(1), gone(2)], 7, true), "new to the leader");
        assert_eq!(
            tell(&inventories, 9, &news(7, 5, &[1, 2, 3])),
            (vec![gone(3)], 8, false),
            "said again, and one more"
        );
        assert_eq!(tell(&inventories, 0, &news(7, 8, &[4])), (vec![], 8, false), "no room");
        assert_eq!(tell(&inventories, 9, &news(7, 8, &[4])), (vec![gone(4)], 9, false));
        assert_eq!(tell(&inventories, 9, &news(7, 11, &[6])), (vec![gone(6)], 12, true), "9 and 10 are missing");
        assert_eq!(tell(&inventories, 9, &news(7, 12, &[0, 7])), (vec![gone(7)], 14, false), "one of a later version");
        assert_eq!(tell(&inventories, 9, &news(8, 0, &[])), (vec![], 0, true), "the datanode was started again");
        assert_eq!(tell(&inventories, 9, &news(8, 0, &[])), (vec![], 0, false));
    }

    #[test]
    fn volume_beyond_the_limit_stays_due_for_the_next_comparison() {
        let inventories = Inventories::default();
        for number in 0..=MAX_READY as u8 {
            let storage = StorageId::from_bytes([number; 16]);
            inventories.changed(NODE, &Deltas { storage, ..news(7, 0, &[]) }, |_| true);
            inventories.summed(storage, Vec::new());
        }
        assert!(inventories.wanted(NODE).0.is_empty());
        assert_eq!(inventories.take_due().len(), MAX_READY);
        assert_eq!(inventories.wanted(NODE).0, [[MAX_READY as u8; 16]]);
    }

    #[test]
    fn a_page_is_asked_for_until_it_comes_and_only_that_one_counts() {
        let inventories = Inventories::default();
        tell(&inventories, 9, &news(7, 0, &[]));
        let place = (STORAGE, Bucket::new(3).expect("a bucket"));
        let block = |inode| Some(BlockId::new(InodeId::new(inode), 0));
        inventories.ask(place, block(1));
        let request = v1::PageRequest { storage: vec![1; 16], bucket: 3, after: block(1).map(Into::into) };
        assert_eq!(inventories.wanted(NODE), (vec![], vec![request]));
        assert_eq!(inventories.wanted(NODE), (vec![], vec![]), "it has been asked just now");
        let page = |after| Page { after, stored: vec![], until: None };
        assert!(!inventories.is_answered(&place, &page(None)));
        assert!(inventories.is_answered(&place, &page(block(1))));
        assert!(!inventories.is_answered(&place, &page(block(1))), "it came twice");
    }
}
