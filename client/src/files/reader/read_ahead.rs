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
use super::on_demand::OnDemandRead;
use super::range::RangeReader;
use crate::blocks::local::LOCAL_PIECE_BYTES;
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
    /// The current limit on `outstanding_bytes`, which grows up to `max_window`.
    window: u64,
    max_window: u64,
    /// The number of bytes that are in flight or buffered.
    outstanding_bytes: u64,
}

impl ReadAheadPlan {
    fn new(position: u64, end: u64, read_ahead: u64) -> Self {
        let mut plan = Self { next: position, end, window: PIECE_BYTES, max_window: PIECE_BYTES, outstanding_bytes: 0 };
        plan.set_max_window(read_ahead);
        plan
    }

    /// Sets the maximum size of the window in bytes.
    fn set_max_window(&mut self, max_window: u64) {
        self.max_window = (max_window - max_window % MIN_PART_BYTES).max(MIN_PART_BYTES);
        self.window = self.window.min(self.max_window);
    }

    /// Returns the start and end of the next part, or `None` if the window is full or the range is exhausted.
    fn next(&mut self) -> Option<(u64, u64)> {
        let available_bytes = self.window.saturating_sub(self.outstanding_bytes);
        let length = (self.window / CONCURRENT_PARTS).clamp(PIECE_BYTES.min(self.window), MAX_PART_BYTES);
        if self.next == self.end || available_bytes < length {
            return None;
        }
        let part = (self.next, self.end.min(self.next + length));
        self.next = part.1;
        self.outstanding_bytes += part.1 - part.0;
        Some(part)
    }

    /// Records that the application has consumed `length` bytes.
    fn consume(&mut self, length: u64) {
        self.outstanding_bytes -= length;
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
    /// The read that precedes the first part, for as long as the replicas are local.
    on_demand: Option<OnDemandRead>,
    /// The requested parts, in file order.
    parts: VecDeque<ReadAheadPart>,
}

#[derive(Debug)]
struct ReadAheadPart {
    remaining: u64,
    chunks: mpsc::Receiver<Result<Bytes, Fault>>,
    _task: AbortOnDropHandle<()>,
}

impl ReadAheadStream {
    pub(super) fn new(file: Arc<ReaderFileState>, position: u64, end: u64, is_on_demand: bool) -> Self {
        let memory = file.client.0.read_memory.join(file.client.requester());
        let plan = ReadAheadPlan::new(position, end, file.client.0.config.read_ahead.get());
        Self { file, memory, plan, on_demand: is_on_demand.then(OnDemandRead::default), parts: VecDeque::new() }
    }

    /// Returns the next bytes, or `None` at the end. It must not be called again after an error.
    #[boxed(Sync)]
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Fault> {
        // The other half is for the chunk that the application still holds.
        self.plan.set_max_window(self.file.client.0.config.read_ahead.get().min(self.memory.bytes() as u64 / 2));
        // A cancelled call drops the read. The next one uses parts, whose tasks keep their progress.
        if let Some(mut read) = self.on_demand.take()
            && self.plan.next < self.plan.end
        {
            let max_length = LOCAL_PIECE_BYTES.min(self.plan.max_window as usize);
            if let Some(chunk) = read.next(&self.file, self.plan.next..self.plan.end, max_length).await? {
                self.plan.next += chunk.len() as u64;
                self.on_demand = Some(read);
                return Ok(Some(chunk));
            }
        }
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
            let Some(chunk) = part.chunks.recv().await else {
                return Err(Fault::Broken("read-ahead ended early".to_owned()));
            };
            let chunk = chunk?;
            part.remaining -= chunk.len() as u64;
            self.plan.consume(chunk.len() as u64);
            return Ok(Some(chunk));
        }
    }
}

impl ReadAheadPart {
    /// Spawns a task that reads `start..end`. The task stops at the first error or when the part is dropped.
    fn start(file: Arc<ReaderFileState>, start: u64, end: u64) -> Self {
        let length = end - start;
        let (sender, chunks) = mpsc::channel(length.div_ceil(PIECE_BYTES) as usize);
        let task = tokio::spawn(async move {
            let mut range = RangeReader::new(file, start, end);
            while let Some(result) = range.next().await.transpose() {
                let is_error = result.is_err();
                if sender.send(result).await.is_err() || is_error {
                    return;
                }
            }
        });
        Self { remaining: length, chunks, _task: AbortOnDropHandle::new(task) }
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
            let lengths = request_all(&mut plan);
            plan.consume(mib * MIB);
            plan.grow();
            lengths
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
            let start = 12_345;
            let end = 50 * MIB + 678;
            let mut plan = ReadAheadPlan::new(start, end, read_ahead);
            let mut pending_parts = VecDeque::new();
            let mut position = start;
            loop {
                pending_parts.extend(std::iter::from_fn(|| plan.next()));
                let outstanding_bytes: u64 = pending_parts.iter().map(|(from, to)| to - from).sum();
                assert!(outstanding_bytes <= read_ahead.max(MIN_PART_BYTES), "{outstanding_bytes} of {read_ahead}");
                let Some((from, to)) = pending_parts.pop_front() else { break };
                assert_eq!(from, position);
                position = to;
                plan.consume(to - from);
                plan.grow();
            }
            assert_eq!(position, end);
        }
    }
}
