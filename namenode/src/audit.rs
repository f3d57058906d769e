//! The audit log: one line of JSON per operation, with the requester, the path and the result.
//!
//! Every interface is a client of a namenode, and the leader checks all permissions, so this log covers all interfaces.
//!
//! Invariants, cited by tests:
//! 1. Every permission denial is logged, for reads as well as changes, unless the setting is `off`.
//! 2. No request waits for the log's disk, because a separate thread writes it. A stream waits a limited time for space
//!    in the queue; after that its entries are dropped and counted as lost.
//! 3. An entry is exactly one line, whatever bytes its file names contain.
//! 4. The size and the number of log files are bounded; the oldest file is deleted.

mod file;
mod line;
mod recent;
mod slow;

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime};

use namespace::audit::{AuditClass, AuditedOperation};
use namespace::command::Principal;
use proto::v1;
use tokio::sync::mpsc;
use tracing::{error, warn};
use types::{Code, SessionId};

use crate::member::failure::FailureReporter;
use crate::metrics::AuditCounters;
use crate::settings::audit::{Audit, AuditTarget};
use crate::state::store::StateStore;
use crate::usage::RequestTimes;
use file::RotatingFile;
use recent::RecentAuditEntries;
use slow::SlowLogLimit;

/// The maximum number of batches queued for the writer thread.
const QUEUE_CAPACITY: usize = 1024;
/// How long a stream waits for space in the queue.
const ENQUEUE_TIMEOUT: Duration = Duration::from_secs(1);

/// The origin of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AuditSource {
    pub(crate) address: Arc<str>,
    /// The id of the user key with which the sender authenticated.
    pub(crate) key: Option<Arc<str>>,
}

/// One operation to log, whether it succeeded or failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AuditRecord {
    pub(crate) at: SystemTime,
    pub(crate) operation: AuditedOperation,
    /// The principal of the operation, or `None` for an operator.
    pub(crate) principal: Option<Arc<Principal>>,
    /// The name that an operator supplied.
    pub(crate) by: String,
    pub(crate) from: AuditSource,
    pub(crate) session: Option<SessionId>,
    /// The error code, or `None` if the operation succeeded.
    pub(crate) error_code: Option<Code>,
}

/// A message to the writer thread.
#[derive(Debug)]
enum AuditMessage {
    Entries(Vec<AuditRecord>),
    /// A slow request and the uid that it counts for. This thread can read the names, which may need the disk.
    Slow(Box<AuditRecord>, u32, RequestTimes),
    Stop,
}

/// Queues entries for the thread that writes the audit log.
#[derive(Debug)]
pub(crate) struct AuditLog {
    level: Audit,
    messages: mpsc::Sender<AuditMessage>,
    recent: Arc<RecentAuditEntries>,
    counters: AuditCounters,
    slow_limit: SlowLogLimit,
}

impl AuditLog {
    /// Opens the log file, loads its newest entries and starts the writer thread.
    pub(crate) fn start(
        level: Audit,
        target: AuditTarget,
        store: &Arc<StateStore>,
        counters: AuditCounters,
        failures: &FailureReporter,
    ) -> io::Result<(Self, JoinHandle<()>)> {
        let file = if level == Audit::Off { None } else { Some(RotatingFile::open(target)?) };
        let (messages, receiver) = mpsc::channel(QUEUE_CAPACITY);
        let recent = Arc::new(RecentAuditEntries::default());
        match file.as_ref().map(RotatingFile::newest_lines) {
            Some(Ok(lines)) => recent.load(&lines),
            Some(Err(error)) => warn!(%error, "cannot read the existing audit log"),
            None => {}
        }
        let writer = AuditWriter {
            receiver,
            file,
            store: Arc::clone(store),
            recent: Arc::clone(&recent),
            counters: counters.clone(),
        };
        let thread = failures.thread("audit", move || {
            writer.run();
            Ok(())
        })?;
        Ok((Self { level, messages, recent, counters, slow_limit: SlowLogLimit::new() }, thread))
    }

    /// Returns whether the configured level covers an operation of this class with this result.
    pub(crate) fn should_log(&self, class: AuditClass, error_code: Option<Code>) -> bool {
        self.level.should_log(class, error_code)
    }

    /// Queues entries. If the queue stays full for [`ENQUEUE_TIMEOUT`], counts them as lost (invariant 2).
    pub(crate) async fn write(&self, entries: Vec<AuditRecord>) {
        if entries.is_empty() {
            return;
        }
        let count = entries.len() as u64;
        let result = self.messages.send_timeout(AuditMessage::Entries(entries), ENQUEUE_TIMEOUT).await;
        if result.is_err() && self.counters.lost.inc_by(count) == 0 {
            warn!("audit log queue is full; lines dropped");
        }
    }

    /// Counts a slow request of a user, and logs it unless there are too many.
    pub(crate) fn report_slow(
        &self,
        record: impl FnOnce() -> AuditRecord,
        user: u32,
        times: RequestTimes,
        now: Instant,
    ) {
        self.counters.slow.inc();
        if self.slow_limit.admit(user, now) {
            // If the queue is full, the counter has it.
            let _ = self.messages.try_send(AuditMessage::Slow(Box::new(record()), user, times));
        }
    }

    /// Signals the writer thread to stop after the entries that are already queued.
    pub(crate) fn stop(&self) {
        // The thread may have stopped already.
        let _ = self.messages.blocking_send(AuditMessage::Stop);
    }

    /// Returns up to `limit` recent entries, newest first.
    pub(crate) fn recent(&self, limit: usize) -> Vec<v1::AuditEntry> {
        self.recent.newest(limit)
    }
}

/// The state of the thread that formats and writes entries.
struct AuditWriter {
    receiver: mpsc::Receiver<AuditMessage>,
    file: Option<RotatingFile>,
    store: Arc<StateStore>,
    recent: Arc<RecentAuditEntries>,
    counters: AuditCounters,
}

impl AuditWriter {
    fn run(mut self) {
        let mut text = Vec::new();
        let mut messages = Vec::new();
        let mut is_running = true;
        while is_running && self.receiver.blocking_recv_many(&mut messages, QUEUE_CAPACITY) > 0 {
            let mut line_count = 0;
            let mut names = line::NameCache::default();
            for message in messages.drain(..) {
                let entries = match message {
                    AuditMessage::Entries(entries) => entries,
                    AuditMessage::Slow(record, uid, times) => {
                        let entry = line::entry(&record, &self.store, &mut names);
                        slow::log(&entry, record.error_code, (uid, &names.user(&self.store, uid)), times);
                        continue;
                    }
                    AuditMessage::Stop => {
                        is_running = false;
                        break;
                    }
                };
                for entry in &entries {
                    let entry = line::entry(entry, &self.store, &mut names);
                    line::write(&entry, &mut text);
                    self.recent.push(entry);
                    line_count += 1;
                }
            }
            self.write(&text, line_count);
            text.clear();
        }
    }

    fn write(&mut self, text: &[u8], lines: u64) {
        let Some(file) = self.file.as_mut().filter(|_| lines > 0) else { return };
        match file.write(text) {
            Ok(()) => drop(self.counters.lines.inc_by(lines)),
            Err(error) => {
                self.counters.lost.inc_by(lines);
                error!(path = %file.path().display(), %error, "audit log lines lost");
            }
        }
    }
}

#[cfg(test)]
mod tests;
