//! What each background task has done since the term began. Nothing is decided by these
//! numbers, and none is stored.

use std::time::{Duration, Instant};

use namespace::background_task::BackgroundTask;
use nonpoison::Mutex;

/// What is counted of a task, for people.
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
    /// Tried again later.
    pub(crate) failed: u64,
    /// Known to be left now.
    pub(crate) left: u64,
}

#[derive(Debug, Default)]
struct Counts {
    since: Option<Instant>,
    counts: [TaskCount; BackgroundTask::ALL.len()],
    blocked: [Vec<String>; BackgroundTask::ALL.len()],
}

#[derive(Debug, Default)]
pub(crate) struct TaskCounters(Mutex<Counts>);

impl TaskCounters {
    fn change(&self, task: BackgroundTask, change: impl FnOnce(&mut TaskCount)) {
        let mut counts = self.0.lock();
        change(&mut counts.counts[task as usize]);
    }

    /// A term begins.
    pub(super) fn begin(&self) {
        *self.0.lock() = Counts { since: Some(Instant::now()), ..Counts::default() };
    }

    /// This member does not lead.
    pub(super) fn clear(&self) {
        *self.0.lock() = Counts::default();
    }

    pub(super) fn done(&self, task: BackgroundTask, count: usize) {
        self.change(task, |of| of.done += count as u64);
    }

    pub(super) fn failed(&self, task: BackgroundTask) {
        self.change(task, |of| of.failed += 1);
    }

    pub(super) fn left(&self, task: BackgroundTask, count: usize) {
        self.change(task, |of| of.left = count as u64);
    }

    /// Records the names of some things that a task cannot handle.
    pub(super) fn set_blocked(&self, task: BackgroundTask, names: Vec<String>) {
        self.0.lock().blocked[task as usize] = names;
    }

    pub(crate) fn blocked(&self, task: BackgroundTask) -> Vec<String> {
        self.0.lock().blocked[task as usize].clone()
    }

    /// Each task with its count, and how long the term lasts. None on a member that does not lead.
    pub(crate) fn read(&self) -> Option<(Duration, Vec<(BackgroundTask, TaskCount)>)> {
        let counts = self.0.lock();
        let since = counts.since?.elapsed();
        Some((since, BackgroundTask::ALL.into_iter().map(|task| (task, counts.counts[task as usize])).collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_term_counts_for_itself() {
        let counters = TaskCounters::default();
        assert_eq!(counters.read(), None);
        counters.begin();
        counters.done(BackgroundTask::Repair, 2);
        counters.failed(BackgroundTask::Repair);
        counters.left(BackgroundTask::Uploads, 5);
        let of = |task: BackgroundTask| counters.read().expect("it leads").1[task as usize];
        assert_eq!(of(BackgroundTask::Repair), (BackgroundTask::Repair, TaskCount { done: 2, failed: 1, left: 0 }));
        assert_eq!(of(BackgroundTask::Uploads), (BackgroundTask::Uploads, TaskCount { done: 0, failed: 0, left: 5 }));
        counters.begin();
        assert_eq!(of(BackgroundTask::Repair).1, TaskCount::default());
        counters.clear();
        assert_eq!(counters.read(), None);
    }
}
