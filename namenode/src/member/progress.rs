//! Counters that the threads of a namenode share. Each has one writer and only grows.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use nonpoison::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::Histogram;
use types::ClusterLevel;

/// The progress of each stage of the Raft pipeline.
#[derive(Debug, Default)]
pub(crate) struct RaftProgress {
    /// The number of the last Raft `Ready` that is durable.
    pub(crate) written: MonotonicU64,
    /// The last log index applied to the state.
    pub(crate) applied: MonotonicU64,
    /// The term and the index of that entry, or zeros until this process has applied one.
    pub(crate) applied_entry: Mutex<(u64, u64)>,
    /// Set by the raft thread to be woken when `applied` grows, and cleared by the apply thread.
    ///
    /// Both sides swap it, which orders them: either the apply thread finds the request, or the raft thread finds the new index.
    pub(crate) wake_on_apply: AtomicBool,
    /// The last log index whose effects on the state are flushed to disk.
    pub(crate) persisted: MonotonicU64,
    /// The peak size of the state on disk, in bytes.
    pub(crate) state_bytes: MonotonicU64,
    /// The index up to which the leader allows logs to be truncated.
    pub(crate) truncatable: MonotonicU64,
    /// Whether the namespace has been formatted, as of the applied index.
    pub(crate) formatted: AtomicBool,
    /// The cluster level, as of the applied index.
    pub(crate) level: AtomicClusterLevel,
    pub(crate) counters: LogCounters,
}

/// The metrics of the Raft log.
#[derive(Debug, Clone)]
pub(crate) struct LogCounters {
    pub(crate) syncs: Counter,
    pub(crate) entries: Counter,
    pub(crate) commands: Counter,
    pub(crate) bytes: Counter,
    /// The time to write and sync a batch.
    pub(crate) seconds: Histogram,
}

impl Default for LogCounters {
    fn default() -> Self {
        let [syncs, entries, commands, bytes] = [(); 4].map(|()| Counter::default());
        Self { syncs, entries, commands, bytes, seconds: telemetry::latencies() }
    }
}

impl RaftProgress {
    pub(crate) fn with_counters(counters: LogCounters) -> Self {
        Self { counters, ..Self::default() }
    }
}

/// An atomic cluster level that never decreases.
#[derive(Debug)]
pub(crate) struct AtomicClusterLevel(AtomicU32);

impl Default for AtomicClusterLevel {
    fn default() -> Self {
        Self(AtomicU32::new(ClusterLevel::FIRST.get()))
    }
}

impl AtomicClusterLevel {
    pub(crate) fn get(&self) -> ClusterLevel {
        ClusterLevel::new(self.0.load(Ordering::Acquire))
    }

    pub(crate) fn raise(&self, level: ClusterLevel) {
        self.0.fetch_max(level.get(), Ordering::AcqRel);
    }
}

/// An atomic number that never decreases.
#[derive(Debug, Default)]
pub(crate) struct MonotonicU64(AtomicU64);

impl MonotonicU64 {
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Acquire)
    }

    pub(crate) fn raise(&self, value: u64) {
        self.0.fetch_max(value, Ordering::AcqRel);
    }
}
