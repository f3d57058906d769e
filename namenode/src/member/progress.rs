//! Counters that the threads of a namenode share. Each has one writer and only grows.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::Histogram;
use types::ClusterLevel;

/// How far each stage has come.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// Raft's number of the last ready that is durable.
    pub(crate) written: Mark,
    /// The last log index in the state.
    pub(crate) applied: Mark,
    /// Set by the raft thread to be woken when `applied` grows, and cleared by the apply thread.
    ///
    /// Both sides swap it, which orders them: either the apply thread finds the request, or the raft thread finds the new index.
    pub(crate) wake_on_apply: AtomicBool,
    /// The last log index in the state on disk.
    pub(crate) persisted: Mark,
    /// The most bytes that the state has had on disk.
    pub(crate) state_bytes: Mark,
    /// A leader's word that logs may be cut up to here.
    pub(crate) truncatable: Mark,
    /// Whether the namespace has been formatted, as of the applied index.
    pub(crate) formatted: AtomicBool,
    /// The cluster level, as of the applied index.
    pub(crate) level: Level,
    pub(crate) counters: Counters,
}

/// What is counted of the log.
#[derive(Debug, Clone)]
pub(crate) struct Counters {
    pub(crate) syncs: Counter,
    pub(crate) entries: Counter,
    pub(crate) commands: Counter,
    pub(crate) bytes: Counter,
    /// Writing and syncing.
    pub(crate) seconds: Histogram,
}

impl Default for Counters {
    fn default() -> Self {
        let [syncs, entries, commands, bytes] = [(); 4].map(|()| Counter::default());
        Self { syncs, entries, commands, bytes, seconds: telemetry::latencies() }
    }
}

impl Progress {
    pub(crate) fn counting(counters: Counters) -> Self {
        Self { counters, ..Self::default() }
    }
}

/// A cluster level, which never falls.
#[derive(Debug)]
pub(crate) struct Level(AtomicU32);

impl Default for Level {
    fn default() -> Self {
        Self(AtomicU32::new(ClusterLevel::FIRST.get()))
    }
}

impl Level {
    pub(crate) fn get(&self) -> ClusterLevel {
        ClusterLevel::new(self.0.load(Ordering::Acquire))
    }

    pub(crate) fn raise(&self, level: ClusterLevel) {
        self.0.fetch_max(level.get(), Ordering::AcqRel);
    }
}

/// A number that only grows.
#[derive(Debug, Default)]
pub(crate) struct Mark(AtomicU64);

impl Mark {
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Acquire)
    }

    pub(crate) fn raise(&self, value: u64) {
        self.0.fetch_max(value, Ordering::AcqRel);
    }
}
