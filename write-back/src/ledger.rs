//! Tracks which dirty bytes of a file are in its write journal. It does no IO.
//!
//! While a journal is open, every batch takes all dirty runs. The commit of a batch therefore supersedes all records so far, and
//! advances the checkpoint past them.
//!
//! Invariants:
//! 1. At most [`MAX_UNCOMMITTED`] records are behind the checkpoint.
//! 2. No record is appended while an earlier batch has unsynced bytes. After a recovery these would overwrite the record.
//! 3. If the journal is recovered, a batch stores exactly its bytes that no durable record holds.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use types::journal::{MAX_RECORD, MAX_UNCOMMITTED};

use crate::dirty::Batch;

/// The records that start a batch, so that a sync rarely waits for the checkpoint.
const RECORDS_PER_BATCH: usize = MAX_UNCOMMITTED / 2;

/// The ranges that some writes have touched.
#[derive(Debug, Default)]
struct WriteSet {
    /// The end of each range by its start. They do not overlap or touch.
    ranges: BTreeMap<u64, u64>,
    /// The offset of the first append. The bytes from there on belong at the end of the file.
    appended_from: Option<u64>,
}

impl WriteSet {
    fn add(&mut self, Range { mut start, mut end }: Range<u64>) {
        while let Some((&from, &to)) = self.ranges.range(..=end).next_back().filter(|(_, to)| **to >= start) {
            self.ranges.remove(&from);
            (start, end) = (start.min(from), end.max(to));
        }
        self.ranges.insert(start, end);
    }

    fn ranges(&self) -> impl Iterator<Item = Range<u64>> {
        self.ranges.iter().map(|(start, end)| *start..*end)
    }
}

/// The writes that one batch contains.
#[derive(Debug, Default)]
pub(crate) struct BatchWrites {
    /// Those in the journal, each with its length after their records.
    journaled: Vec<(u64, WriteSet)>,
    unsynced: WriteSet,
}

/// The bytes of a batch that are still to be stored after its journal was recovered.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct BatchRemainder {
    /// Bytes at fixed offsets.
    pub(crate) runs: Vec<(u64, Bytes)>,
    /// Appended bytes in their order, each with the offset at which the recovery may have placed them.
    pub(crate) appends: Vec<(Option<u64>, Bytes)>,
}

impl BatchWrites {
    /// Returns the part of `batch` that a journal of length `durable` does not hold (invariant 3).
    pub(crate) fn remainder(&self, batch: &Batch, durable: u64) -> BatchRemainder {
        let in_doubt = self.journaled.iter().filter(|(end, _)| *end > durable).map(|(_, writes)| (writes, true));
        let (mut fixed, mut appends) = (WriteSet::default(), Vec::new());
        for (writes, is_in_doubt) in in_doubt.chain([(&self.unsynced, false)]) {
            for Range { start, end } in writes.ranges() {
                let split = writes.appended_from.unwrap_or(end).clamp(start, end);
                if start < split {
                    fixed.add(start..split);
                }
                if split < end {
                    let data: Vec<Bytes> = batch.slices(split..end).map(|(_, data)| data).collect();
                    appends.push((is_in_doubt.then_some(split), data.concat().into()));
                }
            }
        }
        BatchRemainder { runs: fixed.ranges().flat_map(|range| batch.slices(range)).collect(), appends }
    }
}

/// The next step of a sync.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SyncPlan {
    /// Append a record for each of these ranges. There may be none.
    Append(Vec<Range<u64>>),
    /// Wait for the commit of the batches below this id.
    WaitFor(u64),
    /// The unsynced bytes are too many for the journal.
    Commit,
}

/// The state of the dirty data with respect to one journal.
#[derive(Debug)]
pub(crate) struct JournalLedger {
    /// The writes since the last batch.
    open: BatchWrites,
    /// The number of records in `open`.
    open_records: usize,
    /// The number of records of each batch that may be uncommitted, by its id.
    frozen_records: BTreeMap<u64, usize>,
    /// The id that follows the last batch with unsynced bytes.
    barrier: u64,
}

impl JournalLedger {
    /// Starts a ledger at a moment when all dirty data is in the batches below `next_batch`.
    pub(crate) fn new(next_batch: u64) -> Self {
        Self { open: BatchWrites::default(), open_records: 0, frozen_records: BTreeMap::new(), barrier: next_batch }
    }

    pub(crate) fn record_write(&mut self, range: Range<u64>, is_append: bool) {
        if range.is_empty() {
            return;
        }
        if is_append {
            self.open.unsynced.appended_from.get_or_insert(range.start);
        }
        self.open.unsynced.add(range);
    }

    /// Plans a sync, given that the batches below `committed` have ended.
    pub(crate) fn plan_sync(&mut self, committed: u64) -> SyncPlan {
        self.frozen_records.retain(|batch, _| *batch >= committed);
        let ranges: Vec<Range<u64>> = self.open.unsynced.ranges().take(RECORDS_PER_BATCH + 1).collect();
        let bytes: u64 = ranges.iter().map(|range| range.end - range.start).sum();
        if ranges.len() > RECORDS_PER_BATCH || bytes > MAX_RECORD.into() {
            return SyncPlan::Commit;
        }
        if committed < self.barrier {
            return SyncPlan::WaitFor(self.barrier);
        }
        if self.frozen_records.values().sum::<usize>() + self.open_records + ranges.len() <= MAX_UNCOMMITTED {
            return SyncPlan::Append(ranges);
        }
        self.frozen_records.first_key_value().map_or(SyncPlan::Commit, |(oldest, _)| SyncPlan::WaitFor(oldest + 1))
    }

    /// Records that the planned ranges are in the journal, which now has this length. Returns whether a batch is due.
    pub(crate) fn record_append(&mut self, length: u64) -> bool {
        let writes = std::mem::take(&mut self.open.unsynced);
        self.open_records += writes.ranges.len();
        self.open.journaled.push((length, writes));
        self.open_records >= RECORDS_PER_BATCH
    }

    /// Records that all dirty runs have become the batch `id`. Returns its writes.
    pub(crate) fn freeze(&mut self, id: u64) -> BatchWrites {
        if !self.open.unsynced.ranges.is_empty() {
            self.barrier = id + 1;
        }
        self.frozen_records.insert(id, std::mem::take(&mut self.open_records));
        std::mem::take(&mut self.open)
    }
}

#[cfg(test)]
mod tests;
