//! Controls the threads of RocksDB, which run outside the scheduler.
//!
//! They begin a job only while all simulated threads stand still, and finish it, with the jobs that follow from it,
//! before the simulation continues. The real speed of the machine therefore has no effect.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::time::{Duration, Instant};

/// The start of the names that RocksDB gives to its background threads.
const NAME_PREFIX: &str = "Name:\trocksdb";
const POLL_INTERVAL: Duration = Duration::from_micros(200);
/// The real time for all jobs. It is long, because the real machine may be busy.
const TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, Default)]
pub(crate) struct UnscheduledThreads {
    /// The addresses of the condition variables that have announced a job, once for each.
    announced: Vec<usize>,
    /// The real ids of the simulated threads. There can be thousands, and reading their states would take most of the time.
    simulated: BTreeSet<OsString>,
}

impl UnscheduledThreads {
    pub(crate) fn add_simulated(&mut self, id: libc::pid_t) {
        self.simulated.insert(id.to_string().into());
    }

    pub(crate) fn remove_simulated(&mut self, id: libc::pid_t) {
        self.simulated.remove(&OsString::from(id.to_string()));
    }

    /// Delays a signal until [`Self::run_jobs`].
    ///
    /// # Safety
    /// The condition variable must never be destroyed.
    pub(crate) unsafe fn announce_job(&mut self, condition: *mut libc::pthread_cond_t) {
        self.announced.push(condition.expose_provenance());
    }

    pub(crate) const fn has_jobs(&self) -> bool {
        !self.announced.is_empty()
    }

    /// Starts the announced jobs one by one, and returns once the threads have no work. The caller must hold no lock of RocksDB.
    pub(crate) fn run_jobs(&mut self) {
        for condition in std::mem::take(&mut self.announced) {
            // SAFETY: `announce_job` requires that it still exists.
            unsafe { libc::pthread_cond_signal(std::ptr::with_exposed_provenance_mut(condition)) };
            self.await_idle();
        }
    }

    fn await_idle(&self) {
        let start = Instant::now();
        // One thread can wake another that was seen asleep, so two passes must agree, also on the counts of switches.
        while self.sleeping_threads().is_none_or(|first| Some(first) != self.sleeping_threads()) {
            assert!(start.elapsed() < TIMEOUT, "the threads of RocksDB do not finish their jobs");
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns the counts of context switches of RocksDB's threads, or `None` if one of them is not asleep.
    fn sleeping_threads(&self) -> Option<Vec<String>> {
        let tasks = fs::read_dir("/proc/self/task").expect("/proc is mounted").flatten();
        let counts = |status: String| status.lines().filter(|line| line.contains("ctxt_switches")).collect();
        tasks
            .filter(|task| !self.simulated.contains(&task.file_name()))
            .filter_map(|task| fs::read_to_string(task.path().join("status")).ok())
            .filter(|status| status.starts_with(NAME_PREFIX))
            .map(|status| status.contains("State:\tS").then(|| counts(status)))
            .collect()
    }
}
