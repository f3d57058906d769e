//! Detects a stalled disk, on which writes neither fail nor complete.
//!
//! Invariants, cited by tests:
//! 1. A member is *stalled* if a write takes longer than [`StallTimeouts::hand_over`]. It then gives up leadership, and
//!    does not campaign until the write has finished.
//! 2. A write of the log that is not finished within [`StallTimeouts::abort`] ends the process, as a failed one does.
//! 3. Time in which this process was not running does not count towards a stall.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, RecvTimeoutError};
use tracing::{info, warn};

use crate::member::failure::FailureReporter;

/// The durations of a write after which a member gives up leadership, and after which it aborts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StallTimeouts {
    pub(crate) hand_over: Duration,
    pub(crate) abort: Duration,
}

/// The write activity that the log and apply threads report to the watchdog.
#[derive(Debug, Default)]
pub(crate) struct DiskActivity {
    pub(super) log: WriteCounter,
    pub(super) state: WriteCounter,
    stalled: AtomicBool,
}

impl DiskActivity {
    /// Returns whether the disk is stalled (invariant 1).
    pub(crate) fn stalled(&self) -> bool {
        self.stalled.load(Ordering::Acquire)
    }
}

/// A counter of one thread's writes, which is odd while a write is in progress.
#[derive(Debug, Default)]
pub(super) struct WriteCounter(AtomicU64);

/// Marks a write as in progress until it is dropped.
pub(super) struct DiskWriteGuard<'a>(&'a WriteCounter);

impl WriteCounter {
    pub(super) fn begin(&self) -> DiskWriteGuard<'_> {
        self.0.fetch_add(1, Ordering::AcqRel);
        DiskWriteGuard(self)
    }

    fn in_progress(&self) -> Option<u64> {
        let sequence = self.0.load(Ordering::Acquire);
        (!sequence.is_multiple_of(2)).then_some(sequence)
    }
}

impl Drop for DiskWriteGuard<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_add(1, Ordering::AcqRel);
    }
}

/// Measures how long the current write has been in progress.
#[derive(Debug, Default)]
struct WriteAge {
    write: Option<u64>,
    age: Duration,
}

impl WriteAge {
    /// Takes a sample and returns the age of the current write. `elapsed` is the time since the previous sample,
    /// nominally `interval`.
    fn sample(&mut self, write: Option<u64>, elapsed: Duration, interval: Duration) -> Duration {
        if write.is_some() && write == self.write {
            // A late sample means that this process was suspended or starved of CPU (invariant 3).
            self.age += elapsed.min(2 * interval);
        } else {
            *self = Self { write, age: Duration::ZERO };
        }
        self.age
    }
}

/// The thread that samples the writes of the log and apply threads.
pub(super) struct DiskWatchdog {
    pub(super) disk: Arc<DiskActivity>,
    pub(super) stall_timeouts: StallTimeouts,
    pub(super) dir: PathBuf,
    /// Disconnected when the watched threads have stopped.
    pub(super) running: Receiver<()>,
    pub(super) failures: FailureReporter,
}

impl DiskWatchdog {
    pub(super) fn run(self) -> Result<(), String> {
        let interval = (self.stall_timeouts.hand_over.min(self.stall_timeouts.abort) / 8).max(Duration::from_millis(1));
        let mut log = WriteAge::default();
        let mut state = WriteAge::default();
        let mut last_sample_at = Instant::now();
        while self.running.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
            let elapsed = std::mem::replace(&mut last_sample_at, Instant::now()).elapsed();
            let log = log.sample(self.disk.log.in_progress(), elapsed, interval);
            let state = state.sample(self.disk.state.in_progress(), elapsed, interval);
            if log >= self.stall_timeouts.abort {
                let reason = format!("{}: a write is not finished after {log:?}", self.dir.display());
                self.failures.abort("log thread", reason);
            }
            self.update_stalled(log.max(state));
        }
        Ok(())
    }

    fn update_stalled(&self, age: Duration) {
        let stalled = age >= self.stall_timeouts.hand_over;
        if self.disk.stalled.swap(stalled, Ordering::AcqRel) == stalled {
            return;
        }
        let dir = self.dir.display();
        if stalled {
            warn!(%dir, ?age, "disk stalled; this member will not be leader until writes resume");
        } else {
            info!(%dir, "disk writes resumed");
        }
    }
}

#[cfg(test)]
mod tests;
