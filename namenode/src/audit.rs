//! The audit log: who did what to which path, and with what result; one line of JSON for each.
//!
//! Every interface is a client of a namenode, and the leader decides what each may do: so this is where all of it is seen.
//!
//! Invariants, cited by tests:
//! 1. What is refused for want of a right has a line, whatever the setting but `off`, and whether it changes something or not.
//! 2. Nobody waits for the disk of this log: its thread writes. A stream waits for room, for a while; past that lines are
//!    counted as lost and never dropped in silence.
//! 3. A line is one line, whatever names people give their files.
//! 4. Files and their number are bounded: the oldest goes.

mod file;
mod line;
mod recent;

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};

use namespace::audit::{AuditClass, AuditedOperation};
use namespace::command::Principal;
use proto::v1;
use tokio::sync::mpsc;
use tracing::{error, warn};
use types::{Code, SessionId};

use crate::member::failure::Failures;
use crate::metrics::AuditCounters;
use crate::settings::audit::{Audit, AuditTarget};
use crate::state::store::Store;
use file::Rotating;
use recent::Recent;

/// Groups of lines that wait for the thread.
const WAITING: usize = 1024;
/// How long a stream waits for room.
const PATIENCE: Duration = Duration::from_secs(1);

/// Where a request comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AuditSource {
    pub(crate) address: Arc<str>,
    /// The id of the user's key that the sender has proven to have.
    pub(crate) key: Option<Arc<str>>,
}

/// One thing that somebody did, or was not allowed to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) at: SystemTime,
    pub(crate) operation: AuditedOperation,
    /// None: an operator.
    pub(crate) principal: Option<Arc<Principal>>,
    /// What an operator calls itself.
    pub(crate) by: String,
    pub(crate) from: AuditSource,
    pub(crate) session: Option<SessionId>,
    pub(crate) refused: Option<Code>,
}

/// What the thread is told.
#[derive(Debug)]
enum Message {
    Entries(Vec<Entry>),
    Stop,
}

/// The way to the thread.
#[derive(Debug)]
pub(crate) struct AuditLog {
    takes: Audit,
    messages: mpsc::Sender<Message>,
    recent: Arc<Recent>,
    counted: AuditCounters,
}

impl AuditLog {
    /// Starts the thread.
    pub(crate) fn start(
        takes: Audit,
        target: AuditTarget,
        store: &Arc<Store>,
        counted: AuditCounters,
        failures: &Failures,
    ) -> io::Result<(Self, JoinHandle<()>)> {
        let file = if takes == Audit::Off { None } else { Some(Rotating::open(target)?) };
        let (messages, received) = mpsc::channel(WAITING);
        let recent = Arc::new(Recent::default());
        match file.as_ref().map(Rotating::newest_lines) {
            Some(Ok(lines)) => recent.load(&lines),
            Some(Err(error)) => warn!(%error, "cannot read the existing audit log"),
            None => {}
        }
        let writer =
            Writer { received, file, store: Arc::clone(store), recent: Arc::clone(&recent), counted: counted.clone() };
        let thread = failures.thread("audit", move || {
            writer.run();
            Ok(())
        })?;
        Ok((Self { takes, messages, recent, counted }, thread))
    }

    pub(crate) fn takes(&self, class: AuditClass, refused: Option<Code>) -> bool {
        self.takes.takes(class, refused)
    }

    /// Invariant 2.
    pub(crate) async fn write(&self, entries: Vec<Entry>) {
        if entries.is_empty() {
            return;
        }
        let number = entries.len() as u64;
        let sent = self.messages.send_timeout(Message::Entries(entries), PATIENCE).await;
        if sent.is_err() && self.counted.lost.inc_by(number) == 0 {
            warn!("audit log queue is full; lines dropped");
        }
    }

    /// Has the thread end, after what waits.
    pub(crate) fn stop(&self) {
        // It may have ended.
        let _ = self.messages.blocking_send(Message::Stop);
    }

    /// The newest entries, newest first.
    pub(crate) fn recent(&self, most: usize) -> Vec<v1::AuditEntry> {
        self.recent.newest(most)
    }
}

/// The thread.
struct Writer {
    received: mpsc::Receiver<Message>,
    file: Option<Rotating>,
    store: Arc<Store>,
    recent: Arc<Recent>,
    counted: AuditCounters,
}

impl Writer {
    fn run(mut self) {
        let mut text = Vec::new();
        let mut messages = Vec::new();
        let mut running = true;
        while running && self.received.blocking_recv_many(&mut messages, WAITING) > 0 {
            let mut written = 0;
            let mut paths = line::Paths::default();
            for message in messages.drain(..) {
                let Message::Entries(entries) = message else {
                    running = false;
                    break;
                };
                for entry in &entries {
                    let entry = line::entry(entry, &self.store, &mut paths);
                    line::write(&entry, &mut text);
                    self.recent.push(entry);
                    written += 1;
                }
            }
            self.write(&text, written);
            text.clear();
        }
    }

    fn write(&mut self, text: &[u8], lines: u64) {
        let Some(file) = self.file.as_mut().filter(|_| lines > 0) else { return };
        match file.write(text) {
            Ok(()) => drop(self.counted.lines.inc_by(lines)),
            Err(error) => {
                self.counted.lost.inc_by(lines);
                error!(path = %file.path().display(), %error, "audit log lines lost");
            }
        }
    }
}

#[cfg(test)]
mod tests;
