//! Handles the delegations that a stream requests, and those that block its operations.

use namespace::command::CommandOrigin;
use namespace::delegation::Delegation;
use namespace::{Error, query};
use proto::v1;
use types::{ClusterLevel, Code, InodeId, SessionId};

use super::ClientStream;
use crate::wire::{self, RequestRefusal};

impl ClientStream {
    /// Refuses the delegation of a directory that other clients use.
    pub(super) fn check_uncontended(&self, directory: InodeId, session: SessionId) -> Result<(), RequestRefusal> {
        if !self.service.leader.recalls.is_contended(directory, session, self.service.clients.sessions.clock.now()) {
            return Ok(());
        }
        let message = format!("other clients use {directory}; commit each change separately");
        Err(RequestRefusal { class: Code::LeaseHeld.into(), message })
    }

    /// Refuses a write journal for a file that was recently recalled. A retry of an applied command still gets its
    /// stored result.
    pub(super) fn check_not_recalled(&self, file: InodeId, origin: CommandOrigin) -> Result<(), RequestRefusal> {
        if !self.service.leader.recalls.is_paused(file, origin.session, self.service.clients.sessions.clock.now())
            || matches!(query::known_result(&*self.service.state.store, origin), Ok(Some(_)))
        {
            return Ok(());
        }
        let message = format!("other clients use {file}; commit each write separately");
        Err(RequestRefusal { class: Code::LeaseHeld.into(), message })
    }

    /// Recalls a new delegation if another client started to watch the directory during its commit. A later watch sees
    /// the delegation's row.
    pub(super) fn recall_if_watched(&self, directory: InodeId) {
        if let Some(session) = self.identity.session
            && self.service.clients.watches.request_unwatch(directory, session)
        {
            self.service
                .leader
                .recalls
                .recall(&[Delegation { directory, session }], self.service.clients.sessions.clock.now());
        }
    }

    /// Returns the reply that makes the client repeat an operation, at the member that can recall these delegations.
    pub(super) fn blocked_reply(&mut self, tag: u64, delegations: Vec<Delegation>) -> v1::Reply {
        // Only its last attempt is audited.
        self.work.pending.remove(&tag);
        self.work.renewals.remove(&tag);
        self.service.metrics.record_refusal_kind("delegated", 1);
        let busy_error = wire::refusal(&Error::Delegated { delegations: Vec::new() });
        let error = if self.reads_only && self.level > ClusterLevel::FIRST {
            // The client itself may be the holder, which can only be determined on its session's stream.
            v1::Error { delegated: true, ..busy_error }
        } else if self.leadership.borrow().serving {
            self.service.leader.recalls.recall(&delegations, self.service.clients.sessions.clock.now());
            busy_error
        } else {
            proto::error(Code::NotLeader, "only the leader can recall a delegation; try another namenode")
        };
        let applied = self.service.state.progress.applied.get();
        v1::Reply { tag, applied, result: Some(v1::reply::Result::Error(error)) }
    }
}
