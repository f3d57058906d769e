//! The replicas that were reported as damaged while their block was open.
//!
//! The state marks damage only in committed blocks. The task `open_blocks` therefore recalls such a block, and has the replica
//! verified after the commit. A report that is lost with its leader is repeated by the next read or scrub.

use std::collections::BTreeMap;

use namespace::row::BlockRow;
use nonpoison::Mutex;
use types::{BlockId, StorageId};

/// The maximum number of blocks. Further reports are dropped.
const MAX_BLOCKS: usize = 10_000;

/// The source of a report of damage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reporter {
    /// A reader, whose bytes may have been damaged in transit.
    Reader,
    /// The datanode of the replica.
    Holder,
}

#[derive(Debug, Default)]
pub(super) struct OpenSuspects(Mutex<BTreeMap<BlockId, BTreeMap<StorageId, Reporter>>>);

impl OpenSuspects {
    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }

    pub(super) fn add(&self, block: BlockId, storage: StorageId, reporter: Reporter) {
        let mut blocks = self.0.lock();
        if blocks.len() < MAX_BLOCKS || blocks.contains_key(&block) {
            let known = blocks.entry(block).or_default().entry(storage).or_insert(reporter);
            *known = reporter.max(*known);
        }
    }

    /// Forgets the replicas of a block for which `keep` returns `false`.
    pub(super) fn retain(&self, block: BlockId, mut keep: impl FnMut(StorageId) -> bool) {
        let mut blocks = self.0.lock();
        let Some(replicas) = blocks.get_mut(&block) else { return };
        replicas.retain(|storage, _| keep(*storage));
        if replicas.is_empty() {
            blocks.remove(&block);
        }
    }

    pub(super) fn blocks(&self) -> Vec<BlockId> {
        self.0.lock().keys().copied().collect()
    }

    pub(super) fn contains(&self, block: BlockId) -> bool {
        self.0.lock().contains_key(&block)
    }

    /// Removes the replicas whose own datanode has reported them (invariant 5) from those that count.
    pub(super) fn discount(&self, block: BlockId, row: &mut BlockRow) {
        if let Some(replicas) = self.0.lock().get(&block) {
            row.replicas.retain(|location| replicas.get(&location.storage) != Some(&Reporter::Holder));
        }
    }
}

#[cfg(test)]
mod tests {
    use namespace::row::{BlockLocation, BlockState};
    use types::{GenStamp, InodeId, NodeId};

    use super::*;

    fn storage(id: u8) -> StorageId {
        StorageId::from_bytes([id; 16])
    }

    fn block(number: usize) -> BlockId {
        BlockId::new(InodeId::ROOT, number as u32)
    }

    #[test]
    fn only_the_holder_takes_a_replica_out_of_the_count() {
        let suspects = OpenSuspects::default();
        for (id, reporter) in [(1, Reporter::Reader), (2, Reporter::Holder), (2, Reporter::Reader)] {
            suspects.add(block(0), storage(id), reporter);
        }
        let location = |id| BlockLocation { node: NodeId::new(1), storage: storage(id) };
        let mut row = BlockRow::new(GenStamp::FIRST, BlockState::Committed, 3, [1, 2, 3].map(location).into());
        suspects.discount(block(0), &mut row);
        assert_eq!(row.replicas, [1, 3].map(location));
    }

    #[test]
    fn table_is_bounded_and_frees_settled_blocks() {
        let suspects = OpenSuspects::default();
        (0..=MAX_BLOCKS).for_each(|number| suspects.add(block(number), storage(1), Reporter::Reader));
        assert!(!suspects.contains(block(MAX_BLOCKS)));
        suspects.retain(block(0), |_| false);
        suspects.add(block(MAX_BLOCKS), storage(1), Reporter::Reader);
        assert!(suspects.contains(block(MAX_BLOCKS)) && !suspects.contains(block(0)));
    }
}
