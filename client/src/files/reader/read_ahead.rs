//! Reads ahead of the application. Several parts of the file are read concurrently, across block boundaries, each from
//! the currently best replica. They are returned in order.
//!
//! 1. At most `read_ahead` bytes are in flight or buffered, whatever the layout of the file. With many concurrent
//!    readers the limit is lower, but at least [`MIN_PART_BYTES`].
//! 2. A reader that stops early wastes little: the window starts small and doubles with each consumed part.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;
use transfer::frame::MAX_DATA;

use super::blocks::ReaderFileState;
use super::range::RangeReader;
use crate::blocks::memory::MemoryShare;
use crate::boxed;
use crate::model::error::Fault;

/// The number of concurrent parts, if the window is large enough.
const CONCURRENT_PARTS: u64 = 4;
/// The minimum size of the window, and so of a part.
const MIN_PART_BYTES: u64 = 128 << 10;
/// The maximum size of a part.
const MAX_PART_BYTES: u64 = 4 << 20;
/// The maximum size of the pieces in which a part arrives.
const PIECE_BYTES: u64 = MAX_DATA as u64;

/// Decides which ranges to request. It does no IO.
#[derive(Debug)]
struct ReadAheadPlan {
    next: u64,
    end: u64,
    /// The current limit on `outstanding`, which grows up to `max_window`.
    window: u64,
    max_window: u64,
    /// The number of bytes that are in flight or buffered.
    outstanding: u64,
}

impl ReadAheadPlan {
    fn new(position: u64, end: u64, read_ahead: u64) -> Self {
        let mut plan = Self { next: position, end, window: PIECE_BYTES, max_window: PIECE_BYTES, outstanding: 0 };
        plan.limit(read_ahead);
        plan
    }

    /// Sets the maximum size of the window in bytes.
    fn limit(&mut self, max_window: u64) {
        self.max_window = (max_window - max_window % MIN_PART_BYTES).max(MIN_PART_BYTES);
        self.window = self.window.min(self.max_window);
    }

    /// Returns the start and end of the next part, or `None` if the window is full or the range is exhausted.
    fn next(&mut self) -> Option<(u64, u64)> {
        let available = self.window.saturating_sub(self.outstanding);
        let length = (self.window / CONCURRENT_PARTS).clamp(PIECE_BYTES.min(self.window), MAX_PART_BYTES);
        if self.next == self.end || available < length {
            return None;
        }
        let part = (self.next, self.end.min(self.next + length));
        self.next = part.1;
        self.outstanding += part.1 - part.0;
        Some(part)
    }

    /// Records that the application has consumed `length` bytes.
    fn consume(&mut self, length: u64) {
        self.outstanding -= length;
    }

    /// Doubles the window: an application that has consumed a whole part will probably continue.
    fn grow(&mut self) {
        self.window = (2 * self.window).min(self.max_window);
    }
}

/// The tasks that read ahead of the application.
#[derive(Debug)]
pub(super) struct ReadAheadStream {
    file: Arc<ReaderFileState>,
    memory: MemoryShare,
    plan: ReadAheadPlan,
    /// The requested parts, in file order.
    parts: VecDeque<ReadAheadPart>,
}

#[derive(Debug)]
struct ReadAheadPart {
    remaining: u64,
    pieces: mpsc::Receiver<Result<Bytes, Fault>>,
    _task: AbortOnDropHandle<()>,
}

impl ReadAheadStream {
    pub(super) fn new(file: Arc<ReaderFileState>, position: u64, end: u64) -> Self {
        let memory = file.client.0.read_memory.join();
        let plan = ReadAheadPlan::new(position, end, file.client.0.config.read_ahead.get());
        Self { file, memory, plan, parts: VecDeque::new() }
    }

    /// Returns the next bytes, or `None` at the end. It must not be called again after an error.
    #[boxed(Sync)]
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Fault> {
        // The other half is for the piece that the application still holds.
        self.plan.limit(self.file.client.0.config.read_ahead.get().min(self.memory.bytes() as u64 / 2));
        loop {
            while let Some((from, to)) = self.plan.next() {
                self.parts.push_back(ReadAheadPart::start(Arc::clone(&self.file), from, to));
            }
            let Some(part) = self.parts.front_mut() else { return Ok(None) };
            if part.remaining == 0 {
                self.plan.grow();
                self.parts.pop_front();
                continue;
            }
            let Some(piece) = part.pieces.recv().await else {
                return Err(Fault::Broken("reading ahead ended too early".to_owned()));
            };
            let piece = piece?;
            part.remaining -= piece.len() as u64;
            self.plan.consume(piece.len() as u64);
            return Ok(Some(piece));
        }
    }
}

impl ReadAheadPart {
    /// Spawns a task that reads `from..to`. The task stops at the first error or when the part is dropped.
    fn start(file: Arc<ReaderFileState>, from: u64, to: u64) -> Self {
        let length = to - from;
        let (sender, pieces) = mpsc::channel(length.div_ceil(PIECE_BYTES) as usize);
        let task = tokio::spawn(async move {
            let mut range = RangeReader::new(file, from, to);
            while let Some(next) = range.next().await.transpose() {
                let is_error = next.is_err();
                if sender.send(next).await.is_err() || is_error {
                    return;
                }
            }
        });
        Self { remaining: length, pieces, _task: AbortOnDropHandle::new(task) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Returns the lengths in MiB of all parts that fit in the window.
    fn request_all(plan: &mut ReadAheadPlan) -> Vec<u64> {
        std::iter::from_fn(|| plan.next()).map(|(from, to)| (to - from) / MIB).collect()
    }

    /// Checks invariant 2.
    #[test]
    fn window_starts_small_and_doubles_up_to_limit() {
        let mut plan = ReadAheadPlan::new(0, 100 * MIB, 8 * MIB);
        let mut consume = |mib| {
            let before = request_all(&mut plan);
            plan.consume(mib * MIB);
            plan.grow();
            before
        };
        assert_eq!(consume(1), [1]);
        assert_eq!(consume(1), [1, 1]);
        assert_eq!(consume(1), [1, 1, 1]);
        assert_eq!(consume(2), [2, 2]);
        assert_eq!(consume(2), [2]);
    }

    /// Checks invariant 1.
    #[test]
    fn window_is_bounded_and_covers_range_once() {
        for read_ahead in [0, 400 << 10, MIB, 3 * MIB, 8 * MIB, 100 * MIB] {
            let begin = 12_345;
            let end = 50 * MIB + 678;
            let mut plan = ReadAheadPlan::new(begin, end, read_ahead);
            let mut waiting = VecDeque::new();
            let mut position = begin;
            loop {
                waiting.extend(std::iter::from_fn(|| plan.next()));
                let outstanding: u64 = waiting.iter().map(|(from, to)| to - from).sum();
                assert!(outstanding <= read_ahead.max(MIN_PART_BYTES), "{outstanding} of {read_ahead}");
                let Some((from, to)) = waiting.pop_front() else { break };
                assert_eq!(from, position);
                position = to;
                plan.consume(to - from);
                plan.grow();
            }
            assert_eq!(position, end);
        }
    }
}
