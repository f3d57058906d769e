//! The written bytes of one file that the cluster has not stored yet.
//!
//! Writes are collected in *runs*, which are non-overlapping ranges. For storing, runs are frozen into a *batch*, which
//! later writes overlay. Batches are uploaded concurrently and committed in order. A *hole* is a range to punch. It is
//! older than the runs that are frozen with it, and newer than earlier batches.
//!
//! Invariants, cited by tests:
//! 1. A read sees the newest byte at each offset: from the runs, or else from the newest batch that has it.
//! 2. A batch is immutable, and is not released before the cluster has stored or finally refused it.
//! 3. Memory is accounted exactly: each byte of a run or batch once, and [`HOLE_COST`] for each hole.

mod run;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::{Bytes, BytesMut};

use run::DirtyRun;

/// The length from which a growing run reserves its maximum capacity. Unwritten capacity uses no physical memory.
const RESERVE_THRESHOLD: usize = 1 << 20;
const LARGE_WRITE: usize = 512 << 10;
pub(crate) const PAGE: usize = 4096;
/// The memory charged per hole. Each hole needs its own command, so this bounds the work of a flush.
pub(crate) const HOLE_COST: usize = 64 << 10;

/// Returns whether a write is large and aligned enough to be sent without copying, so that datanodes can write it
/// directly.
pub(crate) fn is_zero_copy(data: &[u8]) -> bool {
    data.len() > LARGE_WRITE && data.len().is_multiple_of(PAGE)
}

/// The dirty runs, holes and frozen batches of one file.
#[derive(Debug, Default)]
pub(crate) struct DirtyData {
    /// The runs, keyed by offset. Copied runs are adjacent only if merging would exceed the maximum length. Adjacent
    /// adopted runs count as one.
    runs: BTreeMap<u64, DirtyRun>,
    holes: Vec<Range<u64>>,
    /// An upper bound on the length of any run, which saves each small write a search for runs to freeze.
    longest_run: usize,
    /// The frozen batches, oldest first.
    batches: VecDeque<DirtyBatch>,
    next_batch: u64,
    bytes: u64,
}

/// Frozen runs and holes that are being stored.
#[derive(Debug, Clone, Default)]
pub(crate) struct DirtyBatch {
    pub(crate) id: u64,
    /// The offset and data of each run, sorted and non-overlapping.
    pub(crate) runs: Vec<(u64, Bytes)>,
    /// The ranges to punch, which are older than any runs that they overlap.
    pub(crate) holes: Vec<Range<u64>>,
}

impl DirtyBatch {
    pub(crate) fn bytes(&self) -> u64 {
        self.runs.iter().map(|(_, data)| data.len() as u64).sum::<u64>() + (self.holes.len() * HOLE_COST) as u64
    }

    pub(crate) fn end(&self) -> u64 {
        self.runs.last().map_or(0, |(offset, data)| offset + data.len() as u64)
    }
}

/// The content that a read finds in memory at some offset.
#[derive(Debug)]
pub(crate) enum DirtyPiece {
    Data(Bytes),
    /// A hole of this length.
    Zeros(usize),
}

/// Returns the parts of sorted runs within a range.
pub(crate) fn slices(runs: &[(u64, Bytes)], range: Range<u64>) -> impl Iterator<Item = (u64, Bytes)> {
    let first_index = runs.partition_point(|(start, run)| end_of(*start, run) <= range.start);
    runs[first_index..].iter().take_while(move |(start, _)| *start < range.end).map(move |(start, run)| {
        let from = range.start.max(*start);
        let to = range.end.min(end_of(*start, run));
        (from, run.slice(to_usize(from - start)..to_usize(to - start)))
    })
}

/// Returns the parts of holes within a range.
fn holes_in_range(holes: &[Range<u64>], range: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    holes.iter().map(move |hole| hole.start.max(range.start)..hole.end.min(range.end)).filter(|part| !part.is_empty())
}

fn end_of(offset: u64, run: &[u8]) -> u64 {
    offset + run.len() as u64
}

impl DirtyData {
    /// Returns the accounted memory in bytes, including batches.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Returns the offset after the last dirty byte, or 0 if there is none.
    pub(crate) fn end(&self) -> u64 {
        let runs = self.runs.last_key_value().map_or(0, |(offset, run)| end_of(*offset, run));
        self.batches.iter().map(DirtyBatch::end).max().unwrap_or(0).max(runs)
    }

    /// Adds a copy of written bytes. It starts a new run if merging would exceed `max_run` bytes.
    pub(crate) fn write(&mut self, offset: u64, data: &[u8], max_run: usize) {
        if data.is_empty() {
            return;
        }
        let end = end_of(offset, data);
        self.remove_range(offset, end);
        self.bytes += data.len() as u64;
        let previous_run = self.runs.range_mut(..offset).next_back();
        let run_start = match previous_run {
            Some((start, DirtyRun::Copied(run)))
                if end_of(*start, run) == offset && run.len() + data.len() <= max_run =>
            {
                // Such a long run belongs to a large file. Reserving the maximum avoids repeated reallocation.
                if run.len() >= RESERVE_THRESHOLD && run.capacity() - run.len() < data.len() {
                    run.reserve(max_run - run.len());
                }
                run.extend_from_slice(data);
                *start
            }
            _ => {
                self.runs.insert(offset, DirtyRun::Copied(BytesMut::from(data)));
                offset
            }
        };
        let run_length = self.runs[&run_start].len();
        if matches!(self.runs.get(&end), Some(DirtyRun::Copied(next)) if run_length + next.len() <= max_run)
            && let (Some(next), Some(DirtyRun::Copied(run))) = (self.runs.remove(&end), self.runs.get_mut(&run_start))
        {
            run.extend_from_slice(&next);
        }
        self.longest_run = self.longest_run.max(self.runs[&run_start].len());
    }

    /// Adds written bytes without copying them.
    pub(crate) fn adopt(&mut self, offset: u64, data: Bytes) {
        let mut start = offset;
        let end = end_of(offset, &data);
        self.remove_range(offset, end);
        for (run_start, run) in self.runs.range(..offset).rev() {
            match run {
                DirtyRun::Adopted(run) if end_of(*run_start, run) == start => start = *run_start,
                _ => break,
            }
        }
        self.bytes += data.len() as u64;
        self.longest_run = self.longest_run.max(to_usize(end - start));
        self.runs.insert(offset, DirtyRun::Adopted(data));
    }

    /// Replaces a range with a hole. It does not extend the file.
    pub(crate) fn punch(&mut self, range: Range<u64>) {
        self.remove_range(range.start, range.end);
        match self.holes.last_mut() {
            Some(last) if last.start <= range.end && range.start <= last.end => {
                *last = last.start.min(range.start)..last.end.max(range.end);
            }
            _ => {
                self.holes.push(range);
                self.bytes += HOLE_COST as u64;
            }
        }
    }

    /// Returns the changed ranges that overlap `range`, oldest first, each with whether it holds data or is a hole.
    pub(crate) fn changes(&self, range: Range<u64>) -> Vec<(Range<u64>, bool)> {
        let hole = |hole| (hole, false);
        let run = |start, run: &[u8]| (start..end_of(start, run), true);
        let mut changes = Vec::new();
        for batch in &self.batches {
            changes.extend(holes_in_range(&batch.holes, range.clone()).map(hole));
            changes.extend(slices(&batch.runs, range.clone()).map(|(start, data)| run(start, &data)));
        }
        changes.extend(holes_in_range(&self.holes, range.clone()).map(hole));
        let first_offset = self.runs.range(..=range.start).next_back().map_or(range.start, |(start, _)| *start);
        changes.extend(self.runs.range(first_offset..range.end).map(|(start, data)| run(*start, data)));
        changes
    }

    /// Removes `from..to` from the runs.
    fn remove_range(&mut self, from: u64, to: u64) {
        let first_offset = self.runs.range(..from).next_back().filter(|(start, run)| end_of(**start, run) > from);
        let first_offset = first_offset.map_or(from, |(start, _)| *start);
        let overlapping_offsets: Vec<u64> = self.runs.range(first_offset..to).map(|(start, _)| *start).collect();
        for start in overlapping_offsets {
            let mut run = self.runs.remove(&start).expect("the run exists");
            let end = end_of(start, &run);
            self.bytes -= end.min(to) - start.max(from);
            if end > to {
                self.runs.insert(to, run.split_off(to_usize(to - start)));
            }
            if start < from {
                self.runs.insert(start, run.truncated(to_usize(from - start)));
            }
        }
    }

    /// Returns the dirty pieces of a range, oldest first, to overlay on the stored content.
    ///
    /// Call it before reading from the cluster, because a batch may be committed and released during that read.
    pub(crate) fn pieces(&self, offset: u64, length: u64) -> Vec<(u64, DirtyPiece)> {
        let end = offset.saturating_add(length);
        let part = |start: u64, run: &[u8]| {
            let from = start.max(offset);
            let to = end_of(start, run).min(end);
            (from < to).then(|| (from, to_usize(from - start)..to_usize(to - start)))
        };
        let mut pieces = Vec::new();
        let zeros = |hole: Range<u64>| (hole.start, DirtyPiece::Zeros(to_usize(hole.end - hole.start)));
        for batch in &self.batches {
            pieces.extend(holes_in_range(&batch.holes, offset..end).map(zeros));
            pieces.extend(slices(&batch.runs, offset..end).map(|(start, data)| (start, DirtyPiece::Data(data))));
        }
        pieces.extend(holes_in_range(&self.holes, offset..end).map(zeros));
        let first_offset = self.runs.range(..=offset).next_back().map_or(offset, |(start, _)| *start);
        for (start, run) in self.runs.range(first_offset..end.max(first_offset)) {
            pieces.extend(
                part(*start, run).map(|(from, range)| (from, DirtyPiece::Data(Bytes::copy_from_slice(&run[range])))),
            );
        }
        pieces
    }

    /// Returns the offset and the bytes of a range that was written since the last batch.
    pub(crate) fn newest(&self, Range { start, end }: Range<u64>) -> (u64, Bytes) {
        let first_offset = self.runs.range(..=start).next_back().map_or(start, |(first_offset, _)| *first_offset);
        let mut data = BytesMut::with_capacity(to_usize(end - start));
        for (run_start, run) in self.runs.range(first_offset..end) {
            data.extend_from_slice(
                &run[to_usize(start.max(*run_start) - run_start)
                    ..to_usize(end.min(end_of(*run_start, run)) - run_start)],
            );
        }
        assert_eq!(data.len() as u64, end - start, "the runs cover the range");
        (start, data.freeze())
    }

    /// Returns whether a run may have at least this length.
    pub(crate) fn may_have_run_of(&self, length: usize) -> bool {
        self.longest_run >= length
    }

    /// Returns whether every byte of the range is dirty, so that a read needs no request.
    pub(crate) fn covers(&self, offset: u64, length: u64) -> bool {
        let mut position = offset;
        let end = offset + length;
        while position < end {
            let run = self
                .runs
                .range(..=position)
                .next_back()
                .map(|(start, run)| end_of(*start, run))
                .filter(|end| *end > position);
            let batch = || {
                let runs = self.batches.iter().flat_map(|batch| &batch.runs);
                runs.filter(|(start, run)| (*start..end_of(*start, run)).contains(&position))
                    .map(|(start, run)| end_of(*start, run))
                    .max()
            };
            match run.or_else(batch) {
                Some(covered_end) => position = covered_end,
                None => return false,
            }
        }
        true
    }

    /// Freezes the runs of at least `min_length` bytes into a batch, together with all holes.
    ///
    /// Returns `None` if no run qualifies, unless `min_length` is 0 and there are holes.
    pub(crate) fn freeze(&mut self, min_length: usize) -> Option<DirtyBatch> {
        if !self.may_have_run_of(min_length) {
            return None;
        }
        self.longest_run = min_length.saturating_sub(1);
        let runs: Vec<_> = self.runs.iter().collect();
        let groups = runs.chunk_by(|(start, run), (next_start, next)| {
            matches!((run, next), (DirtyRun::Adopted(run), DirtyRun::Adopted(_)) if end_of(**start, run) == **next_start)
        });
        let eligible_groups =
            groups.filter(|group| group.iter().map(|(_, run)| run.len()).sum::<usize>() >= min_length);
        let offsets: Vec<u64> = eligible_groups.flatten().map(|(start, _)| **start).collect();
        if offsets.is_empty() && (min_length > 0 || self.holes.is_empty()) {
            return None;
        }
        let run = |start: u64| (start, self.runs.remove(&start).expect("the run exists").freeze());
        let runs = offsets.into_iter().map(run).collect();
        let batch = DirtyBatch { id: self.next_batch, runs, holes: std::mem::take(&mut self.holes) };
        self.next_batch += 1;
        self.batches.push_back(batch.clone());
        Some(batch)
    }

    /// Drops a batch that was stored or discarded, and returns the number of bytes freed.
    pub(crate) fn release(&mut self, id: u64) -> u64 {
        let position = self.batches.iter().position(|batch| batch.id == id).expect("a batch is released once");
        let freed_bytes = self.batches.remove(position).expect("the index is in range").bytes();
        self.bytes -= freed_bytes;
        freed_bytes
    }
}

/// Overlays pieces on `buffer`, which begins at `offset` in the file. Holes may extend beyond its end.
pub(crate) fn overlay(pieces: &[(u64, DirtyPiece)], offset: u64, buffer: &mut [u8]) {
    for (start, piece) in pieces {
        let position = to_usize(start - offset).min(buffer.len());
        let rest = &mut buffer[position..];
        match piece {
            DirtyPiece::Data(data) => rest[..data.len()].copy_from_slice(data),
            DirtyPiece::Zeros(length) => rest.iter_mut().take(*length).for_each(|byte| *byte = 0),
        }
    }
}

fn to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).expect("an in-memory length fits usize")
}

#[cfg(test)]
mod tests;
