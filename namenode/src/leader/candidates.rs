//! The files and blocks that compaction and coding examine between their passes over the whole state.
//!
//! The queues are hints: the full passes find the candidates that did not fit, or that an earlier leader had queued.

use std::collections::BTreeSet;

use namespace::candidates::WorkCandidates;
use nonpoison::Mutex;
use types::{BlockId, InodeId, Timestamp};

const MAX_FILES: usize = 100_000;
/// The maximum number of candidate blocks, which take about 100 MB.
const MAX_BLOCKS: usize = if cfg!(test) { 1000 } else { 2_000_000 };

/// The queues of candidates for background work. They are open only while this member leads.
#[derive(Debug, Default)]
pub(super) struct CandidateQueues(Mutex<Option<QueuedCandidates>>);

#[derive(Debug, Default)]
struct QueuedCandidates {
    files: BTreeSet<InodeId>,
    blocks: BTreeSet<(Timestamp, BlockId)>,
}

impl CandidateQueues {
    pub(super) fn open(&self) {
        *self.0.lock() = Some(QueuedCandidates::default());
    }

    pub(super) fn close(&self) {
        *self.0.lock() = None;
    }

    pub(super) fn is_open(&self) -> bool {
        self.0.lock().is_some()
    }

    /// Adds candidates. A full queue keeps the blocks that are due first.
    pub(super) fn add(&self, new: WorkCandidates) {
        let Some(QueuedCandidates { files, blocks }) = &mut *self.0.lock() else { return };
        files.extend(new.files.into_iter().take(MAX_FILES - files.len()));
        blocks.extend(new.blocks);
        while blocks.len() > MAX_BLOCKS {
            blocks.pop_last();
        }
    }

    pub(super) fn take_files(&self) -> BTreeSet<InodeId> {
        self.0.lock().as_mut().map(|queued| std::mem::take(&mut queued.files)).unwrap_or_default()
    }

    /// Removes the blocks that were due before `now`.
    pub(super) fn take_blocks(&self, now: Timestamp) -> BTreeSet<BlockId> {
        let due = self.0.lock().as_mut().map(|queued| {
            let later = queued.blocks.split_off(&(now, BlockId::new(InodeId::new(0), 0)));
            std::mem::replace(&mut queued.blocks, later)
        });
        due.into_iter().flatten().map(|(_, block)| block).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_queues_keep_the_blocks_that_are_due_first() {
        let block = |number| BlockId::new(InodeId::new(number), 0);
        let queues = CandidateQueues::default();
        queues.open();
        queues.add(WorkCandidates {
            files: (0..=MAX_FILES as u64).map(InodeId::new).collect(),
            blocks: (0..=MAX_BLOCKS as u64).rev().map(|due| (Timestamp::from_nanos(due), block(due))).collect(),
        });
        assert_eq!([queues.take_files().len(), queues.take_files().len()], [MAX_FILES, 0]);
        assert_eq!(queues.take_blocks(Timestamp::from_nanos(2)), [block(0), block(1)].into());
        assert_eq!(queues.take_blocks(Timestamp::from_nanos(u64::MAX)), (2..MAX_BLOCKS as u64).map(block).collect());
    }
}
