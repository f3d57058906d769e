//! Handles the delegations that a stream requests, and those that block its operations.

use namespace::command::CommandOrigin;
use namespace::delegation::Delegation;
use namespace::lock::{self, HeldLock};
use namespace::{Error, query};
use proto::v1;
use tracing::warn;
use types::deferred::SILENCE;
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

    /// Returns whether the locks of a file must stay with the cluster.
    pub(super) fn are_locks_contended(&self, inode: InodeId) -> bool {
        self.service.clients.locks.has_waiters(inode)
            || self.service.leader.lock_recalls.is_paused(inode, self.service.clients.sessions.clock.now())
    }

    fn send_lock_recall(&self, inode: InodeId, holder: SessionId) {
        self.service.leader.unanswered_recalls.record(inode, holder, self.service.clients.sessions.clock.now());
        self.service.clients.watches.recall(holder, inode);
    }

    /// Recalls the lock delegation of a file that has waiters. It runs after a wait is queued and after a delegation is
    /// applied, so the later of the two sees both.
    pub(super) fn recall_awaited_locks(&self, inode: InodeId) {
        match lock::delegate_of(&*self.service.state.store, inode) {
            Ok(Some(holder)) if self.service.clients.locks.has_waiters(inode) => {
                self.send_lock_recall(inode, holder);
            }
            Ok(_) => {}
            Err(error) => warn!(%inode, %error, "cannot read the locks of a file"),
        }
    }

    /// Recalls a lock delegation, and returns the refusal of the request that it blocks: one that the client repeats, or
    /// a conflict if the holder is overdue.
    pub(super) fn recall_locks(&mut self, tag: u64, inode: InodeId, holder: SessionId) -> Error {
        self.send_lock_recall(inode, holder);
        let now = self.service.clients.sessions.clock.now();
        if self.identity.session != Some(holder) && self.service.leader.lock_recalls.record(inode, now) >= SILENCE {
            return Error::LockConflict { inode, held: HeldLock::of_delegation(holder) };
        }
        // Only its last attempt is audited.
        self.work.pending.remove(&tag);
        self.service.metrics.record_refusal_kind("delegated", 1);
        Error::LocksDelegated { inode, holder }
    }

    /// Applies [`Self::recall_locks`] to the reply of a `TestLock` that has found a delegation.
    pub(super) fn recall_tested_locks(&mut self, reply: &mut v1::Reply) {
        if let Some(v1::reply::Result::LockHolder(v1::LockHolder { held: Some(held), delegated_inode })) = &reply.result
            && *delegated_inode != 0
        {
            let refusal = self.recall_locks(reply.tag, InodeId::new(*delegated_inode), SessionId::new(held.session));
            if refusal.code() == Code::Busy {
                reply.result = Some(v1::reply::Result::Error(wire::refusal(&refusal)));
            }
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
