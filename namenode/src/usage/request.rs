//! The times and sizes of one request, and their sums.

use std::time::{Duration, Instant};

/// What a request has used so far.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestUsage {
    /// The uid that it counts for.
    pub(crate) user: u32,
    /// The times of its arrival and of its turn.
    pub(crate) since: Instant,
    pub(crate) started: Instant,
    /// The time for which it has occupied a thread.
    pub(crate) cost: Duration,
    /// The estimated time of the work that it leaves to the leader's tasks.
    pub(crate) later_cost: Duration,
    pub(crate) written_bytes: u64,
    /// Whether it waits for a lock, so that its latency says nothing about this member.
    pub(crate) is_blocking: bool,
}

/// The parts of the latency of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RequestTimes {
    /// The wait for a turn of its user.
    pub(crate) turn: Duration,
    /// The time in the log and in the queues of the threads, and that of the other requests in its batch.
    pub(crate) pipeline: Duration,
    pub(crate) execution: Duration,
}

impl RequestTimes {
    pub(crate) fn total(&self) -> Duration {
        self.turn + self.pipeline + self.execution
    }
}

impl RequestUsage {
    pub(crate) const fn new(user: u32, since: Instant, started: Instant) -> Self {
        let zero = Duration::ZERO;
        Self { user, since, started, cost: zero, later_cost: zero, written_bytes: 0, is_blocking: false }
    }

    /// Returns the times of a request that is answered `now`, unless it is blocking.
    pub(crate) fn times(&self, now: Instant) -> Option<RequestTimes> {
        let pipeline = now.duration_since(self.started).saturating_sub(self.cost);
        let times = RequestTimes { turn: self.started.duration_since(self.since), pipeline, execution: self.cost };
        (!self.is_blocking).then_some(times)
    }
}

/// The sums of some requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct RequestSums {
    pub(crate) requests: u64,
    pub(crate) written_bytes: u64,
    pub(crate) reply_bytes: u64,
    pub(crate) busy: Duration,
    pub(crate) waited: Duration,
}

impl RequestSums {
    pub(super) fn of(usage: &RequestUsage, reply_bytes: usize) -> Self {
        Self {
            requests: 1,
            written_bytes: usage.written_bytes,
            reply_bytes: reply_bytes as u64,
            busy: usage.cost + usage.later_cost,
            waited: usage.started.duration_since(usage.since),
        }
    }

    pub(super) fn add(&mut self, other: Self) {
        self.requests += other.requests;
        self.written_bytes = self.written_bytes.saturating_add(other.written_bytes);
        self.reply_bytes += other.reply_bytes;
        self.busy += other.busy;
        self.waited += other.waited;
    }

    pub(super) const fn amounts(&self) -> [u64; 4] {
        [self.requests, self.written_bytes, self.reply_bytes, self.busy.as_micros() as u64]
    }
}
