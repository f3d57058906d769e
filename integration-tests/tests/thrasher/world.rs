//! The state that the workers and the fault injector share.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use integration_tests::thrasher::{Ledger, WorkerTask};
use nonpoison::{Mutex, MutexGuard};

/// The number of successful tasks of each kind that a run waits for, per minute of its plan.
const MIN_TASKS_PER_MINUTE: u64 = 4;

#[derive(Debug)]
pub(crate) struct ThrasherState {
    started: Instant,
    is_over: AtomicBool,
    ledger: Mutex<Ledger>,
    stats: Mutex<ThrasherStats>,
}

#[derive(Debug, Default)]
struct ThrasherStats {
    /// The numbers of successful and of failed tasks, by kind.
    task_counts: BTreeMap<&'static str, (u64, u64)>,
    faults: BTreeMap<&'static str, u64>,
    violations: Vec<String>,
}

impl Default for ThrasherState {
    fn default() -> Self {
        let is_over = AtomicBool::new(false);
        let ledger = Mutex::default();
        let stats = Mutex::default();
        Self { started: Instant::now(), is_over, ledger, stats }
    }
}

impl ThrasherState {
    pub(crate) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock()
    }

    fn stats(&self) -> MutexGuard<'_, ThrasherStats> {
        self.stats.lock()
    }

    pub(crate) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    pub(crate) fn end(&self) {
        self.is_over.store(true, Ordering::Relaxed);
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// Counts the result of a task.
    pub(crate) fn count<T, E>(&self, task: &'static str, result: &Result<T, E>) {
        let mut stats = self.stats();
        let (successes, failures) = stats.task_counts.entry(task).or_default();
        *if result.is_ok() { successes } else { failures } += 1;
    }

    /// Counts the result of a task that may fail during a fault, and logs a failure.
    #[expect(clippy::print_stdout, reason = "the log of a run that fails")]
    pub(crate) fn count_and_log<T, E: fmt::Display>(&self, task: &'static str, result: &Result<T, E>) {
        self.count(task, result);
        if let Err(error) = result {
            println!("{:.1}s: {task}: {error:#}", self.elapsed().as_secs_f64());
        }
    }

    pub(crate) fn record_fault(&self, name: &'static str) {
        *self.stats().faults.entry(name).or_default() += 1;
    }

    /// Records a violated guarantee. The run continues, so that it can reveal further ones.
    #[expect(clippy::print_stdout, reason = "the log of a run that fails")]
    pub(crate) fn record_violation(&self, description: impl fmt::Display) {
        let line = format!("{:.1}s: {description}", self.elapsed().as_secs_f64());
        println!("VIOLATION {line}");
        self.stats().violations.push(line);
    }

    pub(crate) fn violations(&self) -> Vec<String> {
        self.stats().violations.clone()
    }

    /// Returns the kinds of task that have succeeded less often than a run of some duration requires.
    fn tasks_below_minimum(&self, duration: Duration) -> Vec<&'static str> {
        let minimum = MIN_TASKS_PER_MINUTE * duration.as_secs() / 60;
        let stats = self.stats();
        let successes = |name: &str| stats.task_counts.get(name).map_or(0, |(successes, _)| *successes);
        WorkerTask::NAMES.into_iter().filter(|name| successes(name) < minimum).collect()
    }

    /// Returns the kinds of task that are less than half ahead of their minimum rate.
    pub(crate) fn lagging_tasks(&self) -> Vec<&'static str> {
        self.tasks_below_minimum(self.elapsed() * 3 / 2)
    }

    pub(crate) fn ensure_progress(&self, duration: Duration) -> Result<()> {
        let lagging = self.tasks_below_minimum(duration);
        ensure!(lagging.is_empty(), "too few tasks have succeeded of the kinds {lagging:?}");
        Ok(())
    }
}

impl fmt::Display for ThrasherState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stats = self.stats();
        write!(f, "{:.0}s, done:", self.elapsed().as_secs_f64())?;
        for (name, (successes, failures)) in &stats.task_counts {
            write!(f, " {name} {successes}")?;
            if *failures > 0 {
                write!(f, " ({failures} failed)")?;
            }
            write!(f, ",")?;
        }
        write!(f, " faults:")?;
        for (name, count) in &stats.faults {
            write!(f, " {name} {count},")?;
        }
        write!(f, " violations: {}", stats.violations.len())
    }
}
