//! Tracks which dirty bytes of a file are in its write journal. It does no IO.
//!
//! While a journal is open, every batch takes all dirty runs. The commit of a batch therefore supersedes all records so far, and
//! advances the checkpoint past them.
//!
//! Invariants:
//! 1. At most [`MAX_UNCOMMITTED`] records are behind the checkpoint.
//! 2. No record is appended while an earlier batch has unsynced bytes. After a recovery these would overwrite the record.
//! 3. If the journal is recovered, a batch stores exactly its bytes that no durable record holds.
//! 4. A batch has either records or holes. A hole has no record, and punching it advances no checkpoint.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use types::journal::{MAX_RECORD, MAX_UNCOMMITTED, RecordHeader};

use crate::dirty::{DirtyBatch, slices};
use crate::range_set::RangeSet;

/// The number of records that triggers a batch, chosen so that a sync rarely waits for the checkpoint.
const RECORDS_PER_BATCH: usize = MAX_UNCOMMITTED / 2;

/// The ranges that some writes have touched.
#[derive(Debug, Default)]
struct WriteSet {
    ranges: RangeSet,
    /// The subset that was appended, and thus belongs at the end of the file.
    appended: RangeSet,
}

impl WriteSet {
    /// Returns the writes whose records end beyond `position`. Each range has one record, and the last of them ends at `end`.
    fn beyond(&self, position: u64, end: u64) -> Self {
        let size = |range: &Range<u64>| RecordHeader::SIZE as u64 + range.end - range.start;
        let mut following: u64 = self.ranges.iter().map(|range| size(&range)).sum();
        let mut rest = Self { ranges: self.ranges.clone(), appended: self.appended.clone() };
        for range in self.ranges.iter() {
            following -= size(&range);
            if end <= position + following {
                rest.ranges.remove(range.clone());
                rest.appended.remove(range);
            }
        }
        rest
    }
}

/// The writes that one batch contains.
#[derive(Debug, Default)]
pub(crate) struct BatchWrites {
    /// The writes of each sync, with the length of the journal after their records.
    journaled: Vec<(u64, WriteSet)>,
    unsynced: WriteSet,
}

/// A part of a batch that is still to be stored after its journal was recovered.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RemainderPart {
    /// Bytes at fixed offsets.
    Runs(Vec<(u64, Bytes)>),
    /// Appended bytes, with the offset at which the recovery may have placed them.
    Append(Option<u64>, Bytes),
}

impl BatchWrites {
    /// Returns the runs of `batch` that a journal of length `durable` does not hold (invariant 3), in the order in which to store them.
    pub(crate) fn remainder(&self, batch: &DirtyBatch, durable: u64) -> Vec<RemainderPart> {
        let missing: Vec<_> = self.journaled.iter().map(|(end, writes)| writes.beyond(durable, *end)).collect();
        let in_doubt = missing.iter().map(|writes| (writes, true));
        let mut fixed = RangeSet::default();
        let mut appends = Vec::new();
        for (writes, is_in_doubt) in in_doubt.chain([(&self.unsynced, false)]) {
            let mut placed = writes.ranges.clone();
            for range in writes.appended.iter() {
                placed.remove(range.clone());
                appends.push((range, is_in_doubt));
            }
            placed.iter().for_each(|range| fixed.add(range));
        }
        let fixed: Vec<_> = fixed.iter().flat_map(|range| slices(&batch.runs, range)).collect();
        let runs_within = |range| {
            let runs: Vec<_> = slices(&fixed, range).collect();
            (!runs.is_empty()).then_some(RemainderPart::Runs(runs))
        };
        let mut parts = Vec::new();
        let mut start = 0;
        for (range, is_in_doubt) in appends {
            // Writes beyond an append wait for it, because they would move the end of the file.
            let end = range.end.max(start);
            parts.extend(runs_within(start..end));
            let data: Vec<Bytes> = slices(&batch.runs, range.clone()).map(|(_, data)| data).collect();
            parts.push(RemainderPart::Append(is_in_doubt.then_some(range.start), data.concat().into()));
            start = end;
        }
        parts.extend(runs_within(start..u64::MAX));
        parts
    }
}

/// The next step of a sync.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SyncPlan {
    /// Append a record for each of these ranges. There may be none.
    Append(Vec<Range<u64>>),
    /// Wait for the commit of the batches below this id.
    WaitFor(u64),
    /// Commit instead: the unsynced writes are too large for the journal, or include a hole.
    Commit,
}

/// The state of the dirty data with respect to one journal.
#[derive(Debug)]
pub(crate) struct JournalLedger {
    /// The writes since the last batch.
    open: BatchWrites,
    /// The number of records in `open`.
    open_records: usize,
    has_open_holes: bool,
    /// The number of records of each batch that may be uncommitted, by its id.
    frozen_records: BTreeMap<u64, usize>,
    /// The id that follows the last batch with unsynced bytes.
    barrier: u64,
}

impl JournalLedger {
    /// Starts a ledger at a moment when all dirty data is in the batches below `next_batch`.
    pub(crate) fn new(next_batch: u64) -> Self {
        Self {
            open: BatchWrites::default(),
            open_records: 0,
            has_open_holes: false,
            frozen_records: BTreeMap::new(),
            barrier: next_batch,
        }
    }

    pub(crate) fn record_write(&mut self, range: Range<u64>, is_append: bool) {
        if is_append {
            self.open.unsynced.appended.add(range.clone());
        }
        self.open.unsynced.ranges.add(range);
    }

    /// Returns whether the writes since the last batch have records. They must be frozen before a hole is added (invariant 4).
    pub(crate) fn has_open_records(&self) -> bool {
        self.open_records > 0
    }

    pub(crate) fn record_hole(&mut self) {
        self.has_open_holes = true;
    }

    /// Plans a sync, given that the batches below `committed` have ended.
    pub(crate) fn plan_sync(&mut self, committed: u64) -> SyncPlan {
        self.frozen_records.retain(|batch, _| *batch >= committed);
        let ranges: Vec<Range<u64>> = self.open.unsynced.ranges.iter().take(RECORDS_PER_BATCH + 1).collect();
        let bytes: u64 = ranges.iter().map(|range| range.end - range.start).sum();
        if self.has_open_holes || ranges.len() > RECORDS_PER_BATCH || bytes > MAX_RECORD.into() {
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
        self.open_records += writes.ranges.iter().len();
        self.open.journaled.push((length, writes));
        self.open_records >= RECORDS_PER_BATCH
    }

    /// Records that all dirty runs have become the batch `id`. Returns its writes.
    pub(crate) fn freeze(&mut self, id: u64) -> BatchWrites {
        if std::mem::take(&mut self.has_open_holes) || !self.open.unsynced.ranges.is_empty() {
            self.barrier = id + 1;
        }
        self.frozen_records.insert(id, std::mem::take(&mut self.open_records));
        std::mem::take(&mut self.open)
    }
}

#[cfg(test)]
mod tests;
