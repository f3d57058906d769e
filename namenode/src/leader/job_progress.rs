//! The progress of running jobs, which only the leader knows.

use std::collections::BTreeMap;
use std::time::Duration;

use nonpoison::{Mutex, MutexGuard};
use types::JobId;

/// The progress of a job.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct JobProgress {
    pub(crate) done: u64,
    pub(crate) total: u64,
    /// The current step, or the reason for waiting.
    pub(crate) note: String,
    pub(crate) eta: Option<Duration>,
}

/// The progress of all running jobs. Empty except on the leader.
#[derive(Debug, Default)]
pub(crate) struct RunningJobs(Mutex<BTreeMap<JobId, JobProgress>>);

impl RunningJobs {
    pub(super) fn entries(&self) -> MutexGuard<'_, BTreeMap<JobId, JobProgress>> {
        self.0.lock()
    }

    pub(in crate::leader) fn clear(&self) {
        self.entries().clear();
    }

    pub(crate) fn progress(&self, job: JobId) -> Option<JobProgress> {
        self.entries().get(&job).cloned()
    }
}

/// The state of a job after it was polled.
pub(crate) enum JobOutcome {
    Running(JobProgress),
    Ended { failed: bool, result: String, progress: JobProgress },
}
