//! Shows a waiting client that this member is busy and not dead.
//!
//! A client drops a stream that is silent for a second, and sends all its operations again, which would multiply a burst. Any batch
//! of replies restarts that timer, also an empty one. A member that makes no progress stays silent, and is replaced as fast as a dead one.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use proto::v1;

use super::{ClientStream, MAX_IN_FLIGHT, StreamEnd};

/// The interval between two checks. The first empty batch follows the second check, well within a client's timeout.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// The counters that rise while this member finishes updates and queries.
#[derive(Debug, Clone, Copy)]
pub(super) struct MemberProgress {
    applied: u64,
    finished_parts: u64,
}

impl ClientStream {
    /// Returns whether the stream waits for a turn, for the log or for the reader threads.
    pub(super) fn is_waiting(&self) -> bool {
        self.has_commands() || self.has_queries()
    }

    /// Returns whether the stream has reached a limit, and is not read.
    pub(super) fn is_full(&self) -> bool {
        self.work.in_flight + self.work.commands.len() >= MAX_IN_FLIGHT || self.work.commands.is_full()
    }

    fn has_commands(&self) -> bool {
        Arc::strong_count(&self.work.proposals) > 1 || self.work.commands.len() > 0
    }

    fn has_queries(&self) -> bool {
        self.work.reader_jobs > 0 || !self.work.waiting_queries.is_empty()
    }

    pub(super) async fn report_progress(&mut self) -> Result<(), StreamEnd> {
        // The stream is not read at its limit, so its keep-alives cannot arrive.
        if let Some(session) = self.identity.session.filter(|_| self.is_full()) {
            self.service.clients.sessions.touch(session);
        }
        let state = &self.service.state;
        let finished_parts = state.executor.finished_parts.load(Ordering::Relaxed);
        let now = MemberProgress { applied: state.progress.applied.get(), finished_parts };
        let Some(before) = self.work.progress_while_silent.replace(now) else { return Ok(()) };
        let has_progressed = self.has_commands() && now.applied > before.applied
            || self.has_queries() && now.finished_parts > before.finished_parts;
        if has_progressed { self.send(v1::ReplyBatch::default()).await } else { Ok(()) }
    }
}
