//! Counts the work of each background task in the current term. The counts are only reported, and are not persisted.

use std::time::{Duration, Instant};

use namespace::background_task::BackgroundTask;
use nonpoison::Mutex;

/// Returns the description of the unit in which a task's work is counted.
pub(crate) const fn unit(task: BackgroundTask) -> &'static str {
    match task {
        BackgroundTask::Repair => "replicas copied or given up",
        BackgroundTask::Deletion => "replicas deleted from disks",
        BackgroundTask::Recovery => "files of lost writers closed",
        BackgroundTask::Garbage => "steps that free what was removed",
        BackgroundTask::Trash => "steps that empty the trash",
        BackgroundTask::Ttl => "files removed for their age",
        BackgroundTask::Uploads => "abandoned uploads ended",
        BackgroundTask::Compaction => "parts of files joined that were in small pieces",
        BackgroundTask::Snapshots => "scheduled snapshots taken",
        BackgroundTask::Lifecycle => "expired objects removed",
        BackgroundTask::Coding => "stripes coded",
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct TaskCount {
    pub(crate) done: u64,
    /// The number of failed attempts, which are retried later.
    pub(crate) failed: u64,
    /// The number of items known to remain.
    pub(crate) remaining: u64,
}

#[derive(Debug, Default)]
struct TermCounts {
    started_at: Option<Instant>,
    counts: [TaskCount; BackgroundTask::ALL.len()],
    blocked: [Vec<String>; BackgroundTask::ALL.len()],
}

#[derive(Debug, Default)]
pub(crate) struct TaskCounters(Mutex<TermCounts>);

impl TaskCounters {
    fn update(&self, task: BackgroundTask, update: impl FnOnce(&mut TaskCount)) {
        let mut counts = self.0.lock();
        update(&mut counts.counts[task as usize]);
    }

    /// Resets the counts at the start of a term.
    pub(super) fn begin(&self) {
        *self.0.lock() = TermCounts { started_at: Some(Instant::now()), ..TermCounts::default() };
    }

    /// Discards the counts when this member stops leading.
    pub(super) fn clear(&self) {
        *self.0.lock() = TermCounts::default();
    }

    pub(super) fn record_done(&self, task: BackgroundTask, count: usize) {
        self.update(task, |counts| counts.done += count as u64);
    }

    pub(super) fn record_failure(&self, task: BackgroundTask) {
        self.update(task, |counts| counts.failed += 1);
    }

    pub(super) fn set_remaining(&self, task: BackgroundTask, count: usize) {
        self.update(task, |counts| counts.remaining = count as u64);
    }

    /// Records the names of some items that a task cannot process.
    pub(super) fn set_blocked(&self, task: BackgroundTask, names: Vec<String>) {
        self.0.lock().blocked[task as usize] = names;
    }

    pub(crate) fn blocked(&self, task: BackgroundTask) -> Vec<String> {
        self.0.lock().blocked[task as usize].clone()
    }

    /// Returns the age of the term and the counts of each task, or `None` if this member is not the leader.
    pub(crate) fn read(&self) -> Option<(Duration, Vec<(BackgroundTask, TaskCount)>)> {
        let counts = self.0.lock();
        let term_age = counts.started_at?.elapsed();
        Some((term_age, BackgroundTask::ALL.into_iter().map(|task| (task, counts.counts[task as usize])).collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_restart_with_each_term() {
        let counters = TaskCounters::default();
        assert_eq!(counters.read(), None);
        counters.begin();
        counters.record_done(BackgroundTask::Repair, 2);
        counters.record_failure(BackgroundTask::Repair);
        counters.set_remaining(BackgroundTask::Uploads, 5);
        let count_of = |task: BackgroundTask| counters.read().expect("a term has started").1[task as usize];
        assert_eq!(
            count_of(BackgroundTask::Repair),
            (BackgroundTask::Repair, TaskCount { done: 2, failed: 1, remaining: 0 })
        );
        assert_eq!(
            count_of(BackgroundTask::Uploads),
            (BackgroundTask::Uploads, TaskCount { done: 0, failed: 0, remaining: 5 })
        );
        counters.begin();
        assert_eq!(count_of(BackgroundTask::Repair).1, TaskCount::default());
        counters.clear();
        assert_eq!(counters.read(), None);
    }
}
