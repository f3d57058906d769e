//! Tracks when the leader last saw activity of each client session. This is not replicated: a new leader starts with no
//! records, and gives every session its full timeout.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nonpoison::{Mutex, MutexGuard};
use types::SessionId;

use crate::clock::RunningClock;

#[derive(Debug, Default)]
pub(crate) struct SessionActivity {
    /// Measures all timeouts of clients.
    pub(crate) clock: Arc<RunningClock>,
    last_seen: Mutex<HashMap<SessionId, Instant>>,
}

impl SessionActivity {
    pub(crate) fn new(clock: Arc<RunningClock>) -> Self {
        Self { clock, last_seen: Mutex::default() }
    }

    fn last_seen(&self) -> MutexGuard<'_, HashMap<SessionId, Instant>> {
        self.last_seen.lock()
    }

    pub(crate) fn touch(&self, session: SessionId) {
        self.last_seen().insert(session, self.clock.now());
    }

    /// Restarts the timeouts of all sessions. Called when this member becomes leader.
    pub(crate) fn reset_timeouts(&self) {
        self.last_seen().clear();
    }

    /// Returns the sessions in `sessions` that have been inactive for longer than `timeout`. An unknown session counts
    /// as active now.
    pub(crate) fn timed_out(&self, sessions: &[SessionId], timeout: Duration) -> Vec<SessionId> {
        let now = self.clock.now();
        let mut last_seen = self.last_seen();
        let is_timed_out =
            |session: &&SessionId| now.duration_since(*last_seen.entry(**session).or_insert(now)) > timeout;
        sessions.iter().filter(is_timed_out).copied().collect()
    }

    /// Returns how long a session has been inactive. An unknown session counts as active now.
    pub(crate) fn idle_time(&self, session: SessionId) -> Duration {
        let now = self.clock.now();
        now.duration_since(*self.last_seen().entry(session).or_insert(now))
    }

    /// Drops the records of sessions that no longer exist, to bound memory. `sessions` must be sorted.
    pub(crate) fn retain(&self, sessions: &[SessionId]) {
        self.last_seen().retain(|session, _| sessions.binary_search(session).is_ok());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_leader_grants_full_session_timeout() {
        let sessions = SessionActivity::default();
        let session_ids = [SessionId::new(1), SessionId::new(2)];
        assert!(sessions.timed_out(&session_ids, Duration::from_secs(60)).is_empty());
        sessions.touch(SessionId::new(2));
        let touched_at = sessions.last_seen()[&SessionId::new(2)];
        while touched_at.elapsed() <= Duration::from_millis(1) {
            std::hint::spin_loop();
        }
        assert_eq!(sessions.timed_out(&session_ids, Duration::from_millis(1)), session_ids);
        sessions.retain(&session_ids[..1]);
        assert_eq!(sessions.last_seen().len(), 1);
        sessions.reset_timeouts();
        assert!(sessions.timed_out(&session_ids, Duration::ZERO).is_empty());
    }
}
