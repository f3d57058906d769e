//! Tracks recently deleted replicas. A pipeline setup that a paused upstream node has delayed may arrive after the
//! deletion of its block. Accepting it would create a replica for which no deletion follows.

use std::collections::{BTreeMap, VecDeque};

use types::{BlockId, GenStamp};

/// The number of blocks tracked. A setup that arrives after more deletions is accepted, and its replica is an orphan.
const CAPACITY: usize = 1 << 16;

/// The highest deleted generation of each recently deleted block.
#[derive(Debug, Default)]
pub(super) struct RecentDeletions {
    newest: BTreeMap<BlockId, GenStamp>,
    /// The blocks in the order of their first deletion.
    order: VecDeque<BlockId>,
}

impl RecentDeletions {
    /// Records the deletion of all generations up to and including `generation`.
    pub(super) fn record(&mut self, block: BlockId, generation: GenStamp) {
        match self.newest.get_mut(&block) {
            Some(newest_generation) => *newest_generation = generation.max(*newest_generation),
            None => {
                self.newest.insert(block, generation);
                self.order.push_back(block);
            }
        }
        if self.order.len() > CAPACITY {
            let oldest = self.order.pop_front().expect("the queue is not empty");
            self.newest.remove(&oldest);
        }
    }

    pub(super) fn contains(&self, block: BlockId, generation: GenStamp) -> bool {
        self.newest.get(&block).is_some_and(|newest| generation <= *newest)
    }

    /// Clears the entry of a block, because the leader has ordered a new replica of it.
    pub(super) fn forget(&mut self, block: BlockId) {
        if self.newest.remove(&block).is_some() {
            self.order.retain(|other| *other != block);
        }
    }
}

#[cfg(test)]
mod tests {
    use types::InodeId;

    use super::*;

    #[test]
    fn oldest_deletion_is_evicted_at_capacity() {
        let block = |inode| BlockId::new(InodeId::new(inode), 0);
        let mut deletions = RecentDeletions::default();
        deletions.record(block(0), GenStamp::new(3));
        deletions.record(block(0), GenStamp::new(2));
        assert!(deletions.contains(block(0), GenStamp::new(3)) && !deletions.contains(block(0), GenStamp::new(4)));
        deletions.forget(block(0));
        assert!(!deletions.contains(block(0), GenStamp::new(1)));
        (0..=CAPACITY as u64).for_each(|inode| deletions.record(block(inode), GenStamp::FIRST));
        assert!(!deletions.contains(block(0), GenStamp::FIRST) && deletions.contains(block(1), GenStamp::FIRST));
        assert_eq!((deletions.newest.len(), deletions.order.len()), (CAPACITY, CAPACITY));
    }
}
