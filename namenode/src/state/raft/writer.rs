//! The log thread, which persists Raft's writes and merges several into one sync.

use std::sync::Arc;
use std::time::Instant;

use consensus::{LogError, LogStore, LogWriteBatch};
use crossbeam_channel::TryRecvError;

use super::log_task::LogTask;
use super::shared_driver::DriverLoan;
use super::watchdog::DiskActivity;
use super::{Outbox, RaftInput};
use crate::member::failure::FailureReporter;
use crate::member::progress::RaftProgress;
use crate::queue::{Receiver, Sender, WakeList};

/// The bytes of entries at which no more writes are merged.
const MERGE_BYTES: usize = 16 << 20;

pub(super) struct LogWriter {
    pub(super) tasks: Receiver<LogTask>,
    pub(super) log: Arc<dyn LogStore>,
    pub(super) outbox: Arc<Outbox>,
    pub(super) progress: Arc<RaftProgress>,
    pub(super) wake: Sender<RaftInput>,
    pub(super) driver: DriverLoan,
    /// The threads that are woken for the inputs of the driver.
    pub(super) input_listeners: WakeList,
    pub(super) disk: Arc<DiskActivity>,
    pub(super) failures: FailureReporter,
}

impl LogWriter {
    pub(super) fn run(self) -> Result<(), String> {
        while let Some(task) = self.next_task() {
            let mut task = Some(task);
            let mut batch = LogWriteBatch::default();
            while let Some(LogTask::Write(write)) = task {
                batch.add(write);
                task = if batch.bytes < MERGE_BYTES { self.tasks.try_recv().ok() } else { None };
            }
            if batch.number != 0 {
                self.write(batch);
                self.drive(task.is_none());
            }
            if let Some(Err(error)) = task.map(|task| self.maintain(task)) {
                self.failures.abort("log thread", error);
            }
        }
        Ok(())
    }

    /// Waits for a task, and meanwhile handles the inputs for which this thread is woken. Returns `None` if the raft thread has ended.
    fn next_task(&self) -> Option<LogTask> {
        loop {
            let (task, has_input) = self.input_listeners.listen(|| self.tasks.recv_until_unparked());
            if has_input {
                self.drive(task.is_err());
            }
            if !matches!(task, Err(TryRecvError::Empty)) {
                return task.ok();
            }
        }
    }

    /// Lets the core advance: on this thread if it is idle, and otherwise on the raft thread.
    fn drive(&self, is_idle: bool) {
        if !(is_idle && self.driver.try_step()) {
            // If the inbox is full, the raft thread is awake anyway.
            let _ = self.wake.try_send(RaftInput::Wake);
        }
    }

    /// Runs the task that has ended a batch of writes. A sender fails if its caller has ended.
    fn maintain(&self, task: LogTask) -> Result<(), LogError> {
        match task {
            LogTask::Write(_) => unreachable!("writes are merged"),
            LogTask::Truncate { index, term } => {
                let _write = self.disk.log.begin();
                self.log.truncate(index, term)?;
            }
            LogTask::Erase { index, erased } => {
                let _write = self.disk.log.begin();
                if self.log.contents()?.truncated.0 >= index {
                    self.log.erase_discarded()?;
                    let _ = erased.send(());
                }
            }
            LogTask::Barrier(sender) => {
                let _ = sender.send(());
            }
        }
        Ok(())
    }

    fn write(&self, batch: LogWriteBatch) {
        if batch.sync {
            let entries = batch.append.entries.len() as u64;
            let write = self.disk.log.begin();
            let started = Instant::now();
            match self.log.append(&batch.append) {
                Ok(bytes) => {
                    let counters = &self.progress.counters;
                    counters.seconds.observe(started.elapsed().as_secs_f64());
                    counters.syncs.inc();
                    counters.entries.inc_by(entries);
                    counters.bytes.inc_by(bytes);
                }
                Err(error) => self.failures.abort("log thread", error),
            }
            drop(write);
        }
        self.progress.written.raise(batch.number);
        // These messages may only be sent after the sync (invariant 1 of the core).
        self.outbox.send(batch.messages);
    }
}
