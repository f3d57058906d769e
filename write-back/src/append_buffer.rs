//! Collects the appends to a file between two commits.
//!
//! The data of one call is committed in one piece. An interface splits a long call into writes of [`MAX_WRITE`] bytes, so after such a
//! write the buffer waits for the next one.

use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};

use crate::actor::WriteOrigin;
use crate::dirty::DirtyPiece;

/// The size of the writes into which an interface splits a long call.
pub const MAX_WRITE: u32 = 1 << 20;
/// The size of one commit, unless a single call is longer.
const TARGET_COMMIT: usize = 4 << 20;
/// A write that is no longer than this ends its call. The kernel splits at page boundaries, so the first write of a long call is
/// shorter than the maximum by the offset of its data in a page.
const MAX_FINAL_WRITE: usize = MAX_WRITE as usize - MAX_PAGE;
/// The largest page of a kernel on this architecture.
const MAX_PAGE: usize = if cfg!(target_arch = "x86_64") { 4 << 10 } else { 64 << 10 };
/// The longest call that is appended in one piece.
const MAX_ATOMIC_CALL: usize = 64 << 20;
/// The wait for the next write of a split call. It arrives immediately, unless the program is stopped or memory runs
/// out.
const CONTINUATION_TIMEOUT: Duration = Duration::from_secs(1);
/// The shorter wait that applies while a caller is flushing. That is usually the writer, whose call ended with a write
/// of the maximum size.
const AWAITED_CONTINUATION_TIMEOUT: Duration = Duration::from_millis(20);

/// The appended data of one file that is not stored yet.
#[derive(Debug, Default)]
pub(crate) struct AppendBuffer {
    pending: BytesMut,
    /// The origin of `pending`.
    origin: WriteOrigin,
    /// The number of writes in `pending`.
    pending_writes: u64,
    /// The number of writes that were ever accepted.
    accepted: u64,
    /// The data of the commit in flight.
    in_flight: Bytes,
    /// The known end of the file when that commit began.
    end_before_commit: u64,
    /// Whether a task is committing the pending data.
    has_committer: bool,
    /// The time of the last write, if its call may continue.
    open_call: Option<Instant>,
    /// Whether a caller is waiting for the pending data.
    is_awaited: bool,
}

/// The data of one commit.
pub(crate) struct AppendBatch {
    pub(crate) data: Bytes,
    pub(crate) writes: u64,
    pub(crate) origin: WriteOrigin,
}

impl AppendBuffer {
    pub(crate) fn is_empty(&self) -> bool {
        self.bytes() == 0
    }

    /// Returns the bytes that are not known to be stored.
    pub(crate) fn bytes(&self) -> u64 {
        (self.pending.len() + self.in_flight.len()) as u64
    }

    /// Returns the length that a file with the known end `end` has after all appends.
    ///
    /// The reply to another request may overtake that of the commit in flight, and `end` then includes its data. Growth since the
    /// commit began therefore counts as that data: the length may lag behind other writers, but never exceeds the content.
    pub(crate) fn length_after(&self, end: u64) -> u64 {
        let included = end.saturating_sub(self.end_before_commit).min(self.in_flight.len() as u64);
        end + self.bytes() - included
    }

    /// Returns the buffered data within `range` of a file that ends at `end` without it.
    pub(crate) fn pieces(&self, end: u64, range: Range<u64>) -> impl Iterator<Item = (u64, DirtyPiece)> {
        let parts = [(end, &self.in_flight[..]), (end + self.in_flight.len() as u64, &self.pending[..])];
        parts.into_iter().filter_map(move |(start, data)| {
            let from = range.start.max(start);
            let to = range.end.min(start + data.len() as u64);
            let part = || Bytes::copy_from_slice(&data[(from - start) as usize..(to - start) as usize]);
            (from < to).then(|| (from, DirtyPiece::Data(part())))
        })
    }

    pub(crate) fn accepted(&self) -> u64 {
        self.accepted
    }

    pub(crate) fn is_full(&self) -> bool {
        self.pending.len() >= TARGET_COMMIT && self.continuation_wait().is_none()
    }

    /// Returns whether the pending data depends on another session than a write of `origin`.
    pub(crate) fn conflicts_with(&self, origin: WriteOrigin) -> bool {
        self.pending_writes > 0 && self.origin.session != origin.session
    }

    /// Adds a write. Returns whether the caller must start a task that commits it.
    pub(crate) fn push(&mut self, data: &[u8], origin: WriteOrigin) -> bool {
        self.pending.extend_from_slice(data);
        self.origin = WriteOrigin { clear_suid: self.origin.clear_suid || origin.clear_suid, ..origin };
        self.accepted += 1;
        self.pending_writes += 1;
        let may_continue = data.len() > MAX_FINAL_WRITE && self.pending.len() < MAX_ATOMIC_CALL;
        self.open_call = may_continue.then(Instant::now);
        !std::mem::replace(&mut self.has_committer, true)
    }

    pub(crate) fn mark_awaited(&mut self) {
        self.is_awaited |= self.pending_writes > 0;
    }

    /// Returns the remaining time to wait for the next write of a split call.
    pub(crate) fn continuation_wait(&self) -> Option<Duration> {
        let timeout = if self.is_awaited { AWAITED_CONTINUATION_TIMEOUT } else { CONTINUATION_TIMEOUT };
        timeout.checked_sub(self.open_call?.elapsed()).filter(|remaining| !remaining.is_zero())
    }

    /// Takes all pending data for a commit to a file with the known end `end`. After `None`, the committing task must end.
    pub(crate) fn take(&mut self, end: u64) -> Option<AppendBatch> {
        if self.pending_writes == 0 {
            self.has_committer = false;
            return None;
        }
        self.is_awaited = false;
        let data = self.pending.split().freeze();
        self.in_flight = data.clone();
        self.end_before_commit = end;
        let writes = std::mem::take(&mut self.pending_writes);
        let origin = std::mem::take(&mut self.origin);
        Some(AppendBatch { data, writes, origin })
    }

    /// Records that the commit of the last batch has ended.
    pub(crate) fn finish_commit(&mut self) {
        self.in_flight = Bytes::new();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn split_call_is_committed_in_one_piece() {
        let mut appends = AppendBuffer::default();
        let longest = vec![7; MAX_WRITE as usize];
        // A buffer from malloc(3) starts after a header, so it is not page-aligned.
        appends.push(&longest[16..], WriteOrigin::default());
        for part in 2..=5 {
            appends.push(&longest, WriteOrigin::default());
            assert!(appends.continuation_wait().is_some() && !appends.is_full(), "part {part}");
        }
        appends.push(b"the end", WriteOrigin::default());
        assert!(appends.continuation_wait().is_none() && appends.is_full());
        assert_eq!(appends.take(0).expect("a batch").data.len(), 5 * longest.len() - 9);
        for _ in 0..MAX_ATOMIC_CALL / longest.len() {
            appends.push(&longest, WriteOrigin::default());
        }
        assert!(appends.continuation_wait().is_none(), "the size of a call is limited");
    }

    #[test]
    fn call_continues_after_a_first_write_that_begins_at_the_end_of_a_page() {
        let mut appends = AppendBuffer::default();
        appends.push(&vec![7; MAX_WRITE as usize - (MAX_PAGE - 1)], WriteOrigin::default());
        assert!(appends.continuation_wait().is_some());
    }

    #[test]
    fn commit_in_flight_counts_once() {
        let mut appends = AppendBuffer::default();
        appends.push(&[1; 10], WriteOrigin::default());
        assert_eq!(appends.length_after(100), 110);
        appends.take(100).expect("a batch");
        appends.push(&[2; 3], WriteOrigin::default());
        // Not committed; committed in part; committed; committed with another client's append.
        assert_eq!([100, 104, 110, 150].map(|end| appends.length_after(end)), [113, 113, 113, 153]);
        appends.finish_commit();
        assert_eq!(appends.length_after(110), 113);
    }

    #[test]
    fn appends_during_a_commit_join_the_next_one_in_order() {
        let mut appends = AppendBuffer::default();
        let [normal, clearing] = [false, true].map(|clear_suid| WriteOrigin { clear_suid, session: None });
        assert!(appends.push(b"one ", normal), "the first append starts a committer");
        let first = appends.take(0).expect("a batch");
        assert!(!appends.push(b"two ", clearing) && !appends.push(b"three", normal), "the committer is running");
        assert_eq!((&first.data[..], first.writes, first.origin), (&b"one "[..], 1, normal));
        assert_eq!((appends.bytes(), appends.accepted()), (13, 3));
        let second = appends.take(0).expect("a second batch");
        assert_eq!((&second.data[..], second.writes, second.origin), (&b"two three"[..], 2, clearing));
        assert!(appends.take(0).is_none());
        assert!(appends.push(b"four", normal), "the committer has ended");
    }
}
