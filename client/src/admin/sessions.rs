//! The sessions of all clients, for operators.

use std::time::Duration;

use proto::v1;
use types::{SessionId, Timestamp};

use crate::admin::Admin;
use crate::model::error::Error;

/// The session of a client and the resources that it holds.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientSession {
    /// The id of the session.
    pub id: SessionId,
    /// The client's description of itself.
    pub client: String,
    /// The time at which the session was opened.
    pub opened: Timestamp,
    /// The time since the leader last received a message from the client.
    pub silent: Duration,
    /// The number of open files.
    pub open_files: u32,
    /// The number of locked ranges.
    pub locks: u32,
    /// The paths of the first 20 files with locked ranges.
    pub locked: Vec<Vec<u8>>,
}

impl Admin {
    /// Returns all sessions, in the order of their ids.
    pub async fn sessions(&self) -> Result<Vec<ClientSession>, Error> {
        self.sessions_after(None, usize::MAX).await
    }

    /// Returns at most `limit` sessions in the order of their ids, starting after `after` or with the first.
    pub async fn sessions_after(&self, after: Option<SessionId>, limit: usize) -> Result<Vec<ClientSession>, Error> {
        let mut sessions: Vec<ClientSession> = Vec::new();
        while sessions.len() < limit {
            let after = sessions.last().map(|last| last.id).or(after);
            let request = v1::ListSessionsRequest { after: after.map_or(0, SessionId::get) };
            let reply = self.query_last_leader(|mut leader| async move { leader.list_sessions(request).await }).await;
            let page = reply.map_err(|fault| Error::new("list", "the sessions", fault))?.into_inner().sessions;
            if page.last().is_none_or(|last| last.session <= request.after) {
                break;
            }
            sessions.extend(page.into_iter().map(|wire| ClientSession {
                id: SessionId::new(wire.session),
                client: wire.client,
                opened: Timestamp::from_nanos(wire.opened),
                silent: Duration::from_millis(wire.silent_ms),
                open_files: wire.open_files,
                locks: wire.locks,
                locked: wire.locked,
            }));
        }
        sessions.truncate(limit);
        Ok(sessions)
    }

    /// Ends a session as its timeout would, releasing its locks, leases and delegations.
    ///
    /// A client that is still running loses its uncommitted changes.
    pub async fn end_session(&self, session: SessionId) -> Result<(), Error> {
        let request = v1::EndSessionRequest { session: session.get(), by: self.operator().to_owned() };
        let reply = self.call_leader(|mut leader| {
            let request = request.clone();
            async move { leader.end_session(request).await }
        });
        reply.await.map(drop).map_err(|fault| Error::new("end", format!("session {}", session.get()), fault))
    }
}
