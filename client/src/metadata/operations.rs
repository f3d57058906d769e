//! Tracks the operations of a client from request to reply, and their session. This module does no IO: the connection
//! reports events and sends the batches.
//!
//! An operation is *queued* (not on the current stream), *sent* (awaiting its reply) or *delayed* (awaiting a retry).
//! Losing the stream moves sent operations back to the queue, in order; nothing else loses or repeats an operation.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fair_share::FairPermit;
use prost::Message;
use proto::v1;
use proto::v1::op::Kind as Op;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tracing::{debug, warn};
use types::{Code, Reason, SessionId};

use super::precondition::SharedPrecondition;
use super::{MetadataRequest, Scope, SessionReply};
use crate::model::error::Fault;

/// The maximum span of unanswered sequence numbers. The namenode retains this many results per session.
const SEQUENCE_WINDOW: u64 = 1024;
/// The maximum size of the updates that await replies, unless one alone is larger. The leader buffers more than this for a stream, so it
/// keeps reading keep-alives while updates wait for their turns.
const UPDATE_BYTES: usize = 4 << 20;
/// The target size of a batch, well below the limit of the protocol.
const BATCH_BYTES: usize = 1 << 20;
const BATCH_OPS: usize = 512;
/// The maximum encoded size of an operation. The rest of a message is reserved for the fields that are set when it is
/// sent.
const MAX_OPERATION: usize = proto::MAX_MESSAGE - 64;
/// The initial and the maximum delay before a retry after a transient error. It doubles with each retry.
const RETRY_BACKOFF: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(500));
/// The time for which an operation waits for an unavailable encryption key, which a new leader may still be unwrapping.
const KEY_TIMEOUT: Duration = Duration::from_secs(3);

/// An operation that has no final reply yet, with the channel to its caller.
#[derive(Debug)]
struct PendingOperation {
    op: Op,
    /// The encoded length of `op`, `principal`, `relay` and `precondition`.
    size: usize,
    scope: Scope,
    principal: Option<Arc<v1::Principal>>,
    relay: Option<v1::Relay>,
    precondition: Option<SharedPrecondition>,
    deadline: Instant,
    queued_at: Instant,
    reply_sender: oneshot::Sender<Result<SessionReply, Fault>>,
    _share: Option<FairPermit>,
    /// The session and sequence number, assigned on the first send and kept for retries (invariant 1).
    identity: Option<(SessionId, u64)>,
    /// The number of times it was sent.
    send_count: u32,
    /// The highest applied index that the client had seen when it was last sent.
    applied: u64,
    retries: u32,
    not_before: Instant,
    /// Whether an earlier attempt may have been applied.
    is_in_doubt: bool,
    /// The time of the first refusal because of an unavailable encryption key.
    key_unavailable_since: Option<Instant>,
}

impl PendingOperation {
    /// Returns its part of [`UPDATE_BYTES`].
    const fn update_bytes(&self) -> usize {
        if matches!(self.scope, Scope::Read | Scope::Wait) { 0 } else { self.size }
    }

    /// Returns whether the caller has stopped waiting and the operation holds no sequence number, so that it can be
    /// dropped.
    fn is_abandoned(&self) -> bool {
        self.reply_sender.is_closed() && (self.identity.is_none() || self.scope == Scope::Wait)
    }

    /// Records that the encryption key is unavailable, and returns whether the operation should fail for that reason.
    fn times_out_on_key(&mut self, timeout: Duration, now: Instant) -> bool {
        let since = *self.key_unavailable_since.get_or_insert(now);
        let is_due = now >= since + timeout || now + 2 * RETRY_BACKOFF.1 >= self.deadline;
        // The caller would repeat a refused update under a new sequence number (invariant 1).
        is_due && (self.scope == Scope::Read || !self.is_in_doubt)
    }

    fn finish(self, result: Result<SessionReply, Fault>) {
        // The caller may have been cancelled.
        self.reply_sender.send(result).ok();
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SessionState {
    None,
    /// A session has been requested on the current stream.
    Opening,
    Open(SessionId),
    /// The session has ended, but some operations that were sent under it still await replies.
    Ending,
}

/// The highest applied index that the client has seen on any stream (invariant 5).
#[derive(Debug, Default)]
pub(super) struct LatestIndex(AtomicU64);

impl LatestIndex {
    fn observe(&self, applied: u64) {
        self.0.fetch_max(applied, Ordering::AcqRel);
    }

    fn get(&self) -> u64 {
        self.0.load(Ordering::Acquire)
    }
}

/// The state of a member, as inferred from one of its replies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MemberFreshness {
    Current,
    /// The member is not the leader or has stale state, so the stream must be dropped.
    Behind,
}

/// The pending operations of one connection, and the state of its session.
#[derive(Debug)]
pub(super) struct OperationTracker {
    session: SessionState,
    next_sequence: u64,
    /// The sequence numbers of the open session that await replies.
    unanswered: BTreeSet<u64>,
    next_tag: u64,
    reads: VecDeque<PendingOperation>,
    updates: VecDeque<PendingOperation>,
    delayed: Vec<PendingOperation>,
    sent: HashMap<u64, PendingOperation>,
    /// The size of the updates in `sent`.
    sent_bytes: usize,
    /// The tag of the `OpenSession` request in flight on this stream.
    open_session_tag: Option<u64>,
    /// The tag of the `KeepAlive` request in flight on this stream.
    keep_alive_tag: Option<u64>,
    latest_index: Arc<LatestIndex>,
    key_timeout: Duration,
}

impl OperationTracker {
    pub(super) fn new(latest_index: Arc<LatestIndex>) -> Self {
        Self {
            session: SessionState::None,
            next_sequence: 1,
            unanswered: BTreeSet::new(),
            next_tag: 1,
            reads: VecDeque::new(),
            updates: VecDeque::new(),
            delayed: Vec::new(),
            sent: HashMap::new(),
            sent_bytes: 0,
            open_session_tag: None,
            keep_alive_tag: None,
            latest_index,
            key_timeout: KEY_TIMEOUT,
        }
    }

    /// Makes operations fail at once if their encryption key is unavailable, for callers that then query the leader.
    pub(super) fn without_key_timeout(self) -> Self {
        Self { key_timeout: Duration::ZERO, ..self }
    }

    /// Returns the number of pending operations.
    pub(super) fn len(&self) -> usize {
        self.reads.len() + self.updates.len() + self.delayed.len() + self.sent.len()
    }

    /// Returns whether a reply is outstanding on the stream, not counting lock waits.
    pub(super) fn awaits_reply(&self) -> bool {
        self.sent.values().any(|pending| pending.scope != Scope::Wait)
            || self.open_session_tag.is_some()
            || self.keep_alive_tag.is_some()
    }

    pub(super) fn session(&self) -> Option<SessionId> {
        match self.session {
            SessionState::Open(session) => Some(session),
            SessionState::None | SessionState::Opening | SessionState::Ending => None,
        }
    }

    /// Queues an operation, or completes it immediately if it is too large or its session has ended.
    pub(super) fn queue(&mut self, request: MetadataRequest, now: Instant) {
        let MetadataRequest { op, scope, principal, relay, precondition, deadline, reply_sender, share } = request;
        let size = op.encoded_len()
            + principal.as_ref().map_or(0, |principal| principal.encoded_len())
            + relay.as_ref().map_or(0, v1::Relay::encoded_len)
            + precondition.as_ref().and_then(SharedPrecondition::get).map_or(0, |wire| wire.encoded_len());
        let pending = PendingOperation {
            op,
            size,
            scope,
            principal,
            relay,
            precondition,
            deadline,
            queued_at: now,
            reply_sender,
            _share: share,
            identity: None,
            send_count: 0,
            applied: 0,
            retries: 0,
            not_before: now,
            is_in_doubt: false,
            key_unavailable_since: None,
        };
        if size > MAX_OPERATION {
            let message = format!("the request has {size} bytes, and the limit is {MAX_OPERATION}");
            return pending.finish(Err(Fault::refused(Code::TooLarge, message)));
        }
        match scope {
            Scope::Read | Scope::Wait => self.reads.push_back(pending),
            Scope::Update => self.updates.push_back(pending),
            Scope::Lease(session) if self.session == SessionState::Open(session) => self.updates.push_back(pending),
            Scope::Lease(_) => pending.finish(Err(Fault::SessionLost)),
            Scope::CloseSession if self.session().is_some() => self.updates.push_back(pending),
            Scope::CloseSession => pending.finish(Ok((v1::reply::Result::Done(v1::Done {}), SessionId::default()))),
        }
    }

    /// Returns whether [`Self::batch`] has an operation to send.
    pub(super) fn has_sendable(&self) -> bool {
        !self.reads.is_empty()
            || match self.session {
                SessionState::Open(_) => self.updates.front().is_some_and(|next| self.may_send(next)),
                SessionState::None => !self.updates.is_empty(),
                SessionState::Opening | SessionState::Ending => false,
            }
    }

    /// Returns whether the windows of sequence numbers and of bytes have room for `next`.
    fn may_send(&self, next: &PendingOperation) -> bool {
        let has_sequence = next.identity.is_some()
            || self.unanswered.first().is_none_or(|oldest| self.next_sequence - oldest < SEQUENCE_WINDOW);
        has_sequence && (self.sent_bytes == 0 || self.sent_bytes + next.size <= UPDATE_BYTES)
    }

    /// Returns the next batch and marks it as sent. `describe` supplies the client description for a new session.
    pub(super) fn batch(&mut self, describe: impl FnOnce() -> String) -> Vec<v1::Op> {
        let mut ops = Vec::new();
        let mut bytes = 0;
        if self.session == SessionState::None && !self.updates.is_empty() {
            let tag = self.allocate_tag();
            self.open_session_tag = Some(tag);
            self.session = SessionState::Opening;
            let open = v1::OpenSession { client: describe() };
            ops.push(v1::Op {
                tag,
                sequence: 0,
                principal: None,
                kind: Some(Op::OpenSession(open)),
                relay: None,
                precondition: None,
            });
        }
        while ops.len() < BATCH_OPS && bytes < BATCH_BYTES {
            // Send a large operation in its own batch: an oversized message would break the stream for all operations.
            let max_size = if ops.is_empty() { MAX_OPERATION } else { BATCH_BYTES };
            let Some(pending) = self.next_sendable(max_size) else { break };
            let Some(op) = self.mark_sent(pending) else { continue };
            bytes += op.encoded_len();
            ops.push(op);
        }
        ops
    }

    fn next_sendable(&mut self, max_size: usize) -> Option<PendingOperation> {
        let has_update = self.session().is_some() && self.updates.front().is_some_and(|next| self.may_send(next));
        let queue = if has_update { &mut self.updates } else { &mut self.reads };
        queue.pop_front_if(|next| next.size <= max_size)
    }

    /// Marks an operation as sent and returns its message, or `None` if it is abandoned or its session has ended.
    fn mark_sent(&mut self, mut pending: PendingOperation) -> Option<v1::Op> {
        if pending.is_abandoned() {
            return None;
        }
        let sequence = match (pending.scope, self.session, pending.identity) {
            (Scope::Read, _, _) => 0,
            (_, SessionState::Open(session), Some((assigned_session, sequence))) if assigned_session == session => {
                sequence
            }
            (Scope::Wait, SessionState::Open(session), None) => {
                pending.identity = Some((session, 0));
                0
            }
            (_, SessionState::Open(session), None) => {
                let sequence = self.next_sequence;
                self.next_sequence += 1;
                self.unanswered.insert(sequence);
                pending.identity = Some((session, sequence));
                sequence
            }
            (_, _, Some(_)) | (_, _, None) => {
                let fault = session_loss_fault(&pending);
                pending.finish(Err(fault));
                return None;
            }
        };
        pending.send_count += 1;
        pending.applied = self.latest_index.get();
        let tag = self.allocate_tag();
        let principal = pending.principal.as_deref().cloned();
        let precondition = pending.precondition.as_ref().and_then(SharedPrecondition::get);
        let op = v1::Op {
            tag,
            sequence,
            principal,
            relay: pending.relay.clone(),
            kind: Some(pending.op.clone()),
            precondition,
        };
        self.sent_bytes += pending.update_bytes();
        self.sent.insert(tag, pending);
        Some(op)
    }

    fn allocate_tag(&mut self) -> u64 {
        self.next_tag += 1;
        self.next_tag
    }

    /// Returns a keep-alive request and marks it as sent, or `None` without a session.
    pub(super) fn keep_alive(&mut self) -> Option<v1::Op> {
        self.session()?;
        let tag = self.allocate_tag();
        self.keep_alive_tag = Some(tag);
        Some(v1::Op {
            tag,
            sequence: 0,
            principal: None,
            kind: Some(Op::KeepAlive(v1::KeepAlive {})),
            relay: None,
            precondition: None,
        })
    }

    /// Applies one reply.
    pub(super) fn reply(&mut self, reply: v1::Reply, now: Instant) -> MemberFreshness {
        let v1::Reply { tag, applied, result } = reply;
        let code = match &result {
            Some(v1::reply::Result::Error(error)) => Some(error.typed_code()),
            _ => None,
        };
        if code == Some(Code::NotLeader) {
            return MemberFreshness::Behind;
        }
        if self.keep_alive_tag == Some(tag) {
            self.keep_alive_tag = None;
            if code == Some(Code::SessionExpired) {
                self.expire_session();
            }
            return MemberFreshness::Current;
        }
        if self.open_session_tag == Some(tag) {
            self.handle_session_reply(result);
            return MemberFreshness::Current;
        }
        let Some(pending) = self.sent.remove(&tag) else { return MemberFreshness::Current };
        self.sent_bytes -= pending.update_bytes();
        if pending.scope == Scope::Read && applied < pending.applied {
            // This includes errors, because a `NotFound` can be stale too.
            warn!(applied, seen = pending.applied, "the namenode replied from a stale state");
            self.reads.push_front(pending);
            return MemberFreshness::Behind;
        }
        // Record the index before waking the caller, whose next request may use another stream.
        self.latest_index.observe(applied);
        match (result, code) {
            (Some(v1::reply::Result::Error(error)), Some(code)) => self.handle_refusal(pending, &error, code, now),
            (Some(result), _) => {
                let session = self.release_sequence(&pending);
                if pending.scope == Scope::CloseSession {
                    self.session = SessionState::None;
                    self.unanswered.clear();
                }
                pending.finish(Ok((result, session)));
            }
            (None, _) => {
                self.release_sequence(&pending);
                let problem = "empty reply".to_owned();
                pending.finish(Err(Fault::Protocol { peer: "the namenode".to_owned(), problem }));
            }
        }
        MemberFreshness::Current
    }

    /// Removes the operation's sequence number from the window, and returns the session under which it was sent.
    fn release_sequence(&mut self, pending: &PendingOperation) -> SessionId {
        let Some((session, sequence)) = pending.identity else { return SessionId::default() };
        if self.session == SessionState::Open(session) {
            self.unanswered.remove(&sequence);
        }
        session
    }

    fn handle_refusal(&mut self, mut pending: PendingOperation, error: &v1::Error, code: Code, now: Instant) {
        let lacks_key = code == Code::Io && error.rejection().class.reason() == Some(Reason::KeyUnavailable);
        let is_final = lacks_key && pending.times_out_on_key(self.key_timeout, now);
        match code {
            _ if error.delegated && pending.scope == Scope::Read => pending.finish(Err(Fault::Delegated)),
            Code::Busy | Code::Unknown | Code::TimedOut | Code::Io if !is_final => {
                pending.is_in_doubt |= code != Code::Busy && !lacks_key;
                let pause = (RETRY_BACKOFF.0 * (1 << pending.retries.min(10))).min(RETRY_BACKOFF.1);
                pending.retries += 1;
                pending.not_before = now + pause;
                self.delayed.push(pending);
            }
            Code::SessionExpired if pending.identity.is_some() => {
                self.expire_session();
                if pending.scope == Scope::Update && pending.send_count == 1 {
                    // Its only attempt was refused, so it was never applied and can be retried in a new session.
                    pending.identity = None;
                    pending.send_count = 0;
                    self.updates.push_back(pending);
                } else {
                    let fault = session_loss_fault(&pending);
                    pending.finish(Err(fault));
                }
                self.finish_session();
            }
            _ => {
                self.release_sequence(&pending);
                pending.finish(Err(Fault::from(error)));
            }
        }
    }

    fn handle_session_reply(&mut self, result: Option<v1::reply::Result>) {
        self.open_session_tag = None;
        match result {
            Some(v1::reply::Result::Session(v1::Session { session })) if session != 0 => {
                self.session = SessionState::Open(SessionId::new(session));
                self.next_sequence = 1;
                self.unanswered.clear();
                debug!(session, "session opened");
            }
            Some(v1::reply::Result::Error(error)) if error.typed_code() == Code::NotPermitted => {
                self.session = SessionState::Ending;
                for pending in std::mem::take(&mut self.updates) {
                    pending.finish(Err(Fault::from(&error)));
                }
            }
            // After any other error or an invalid reply, the next sweep retries, until the waiting operations time out.
            other => {
                debug!(?other, "no session was opened");
                self.session = SessionState::Ending;
            }
        }
    }

    /// Fails the operations that depend on the expired session. A new one is opened once all replies of the old one
    /// have arrived.
    fn expire_session(&mut self) {
        let Some(session) = self.session() else { return };
        warn!(%session, "the session has expired");
        self.session = SessionState::Ending;
        self.unanswered.clear();
        let needs_session = |pending: &PendingOperation| {
            pending.identity.is_some() || matches!(pending.scope, Scope::Lease(_) | Scope::CloseSession)
        };
        // The namenode would reply to a lock wait only when a lock is released.
        let lock_waits = self.sent.extract_if(|_, pending| pending.scope == Scope::Wait).map(|(_, wait)| wait);
        for wait in lock_waits.collect::<Vec<_>>() {
            wait.finish(Err(Fault::SessionLost));
        }
        let unsent_ops = std::mem::take(&mut self.updates).into_iter().chain(std::mem::take(&mut self.delayed));
        let (failed_ops, remaining_ops): (Vec<_>, Vec<_>) = unsent_ops.partition(needs_session);
        for pending in remaining_ops {
            if matches!(pending.scope, Scope::Read | Scope::Wait) {
                self.delayed.push(pending);
            } else {
                self.updates.push_back(pending);
            }
        }
        for pending in failed_ops {
            let fault = session_loss_fault(&pending);
            pending.finish(Err(fault));
        }
        self.finish_session();
    }

    /// Leaves the state `Ending` once all operations that were sent under the session have their replies.
    fn finish_session(&mut self) {
        if self.session == SessionState::Ending && self.sent.values().all(|pending| pending.identity.is_none()) {
            self.session = SessionState::None;
        }
    }

    /// Requeues all sent operations, in order, after the stream is lost.
    pub(super) fn stream_lost(&mut self) {
        self.open_session_tag = None;
        self.keep_alive_tag = None;
        if self.session == SessionState::Opening {
            self.session = SessionState::None;
        }
        self.sent_bytes = 0;
        let mut unanswered: Vec<(u64, PendingOperation)> = self.sent.drain().collect();
        unanswered.sort_unstable_by_key(|(tag, _)| std::cmp::Reverse(*tag));
        for (_, mut pending) in unanswered {
            pending.is_in_doubt = true;
            if matches!(pending.scope, Scope::Read | Scope::Wait) {
                self.reads.push_front(pending);
            } else {
                self.updates.push_front(pending);
            }
        }
        self.finish_session();
    }

    /// Requeues the delayed operations that are due, and fails those past their deadline with `reason` (invariant 2).
    pub(super) fn sweep(&mut self, now: Instant, reason: impl FnOnce() -> String) {
        self.finish_session();
        for pending in std::mem::take(&mut self.delayed) {
            if pending.not_before > now && pending.deadline > now {
                self.delayed.push(pending);
            } else if matches!(pending.scope, Scope::Read | Scope::Wait) {
                self.reads.push_back(pending);
            } else {
                self.updates.push_front(pending);
            }
        }
        let is_expired = |pending: &PendingOperation| pending.deadline <= now;
        let mut expired_ops: Vec<PendingOperation> =
            self.sent.extract_if(|_, pending| is_expired(pending)).map(|(_, pending)| pending).collect();
        self.sent_bytes -= expired_ops.iter().map(PendingOperation::update_bytes).sum::<usize>();
        // During an outage, cancelled operations could accumulate faster than they time out.
        let should_drop = |pending: &PendingOperation| is_expired(pending) || pending.is_abandoned();
        for queue in [&mut self.reads, &mut self.updates] {
            if queue.iter().any(should_drop) {
                let (dropped_ops, remaining_ops): (Vec<_>, _) =
                    std::mem::take(queue).into_iter().partition(should_drop);
                *queue = remaining_ops.into();
                expired_ops.extend(dropped_ops);
            }
        }
        if expired_ops.is_empty() {
            return;
        }
        let reason = reason();
        for pending in expired_ops {
            self.release_sequence(&pending);
            let after = pending.deadline.duration_since(pending.queued_at);
            pending.finish(Err(Fault::NoAnswer { after, reason: reason.clone() }));
        }
    }

    /// Fails all operations because the client is closed.
    pub(super) fn fail_all(mut self) {
        self.take_all().for_each(|pending| pending.finish(Err(Fault::Closed)));
    }

    /// Fails all operations because every namenode rejects this client.
    pub(super) fn refuse_all(&mut self, reason: &str) {
        for pending in self.take_all().collect::<Vec<_>>() {
            self.release_sequence(&pending);
            let fault = match pending.identity {
                Some(_) => session_loss_fault(&pending),
                None => Fault::refused(Code::NotPermitted, reason),
            };
            pending.finish(Err(fault));
        }
    }

    fn take_all(&mut self) -> impl Iterator<Item = PendingOperation> {
        self.sent_bytes = 0;
        let sent = self.sent.drain().map(|(_, pending)| pending);
        self.reads.drain(..).chain(self.updates.drain(..)).chain(self.delayed.drain(..)).chain(sent)
    }
}

/// Returns the error of an operation whose session ended before its reply.
fn session_loss_fault(pending: &PendingOperation) -> Fault {
    let fault = match pending.scope {
        Scope::Lease(_) | Scope::CloseSession | Scope::Wait => Fault::SessionLost,
        // The blocks have ended with the session. An unknown outcome would make a writer doubt a commit that it has not sent.
        Scope::Update if matches!(pending.op, Op::AllocateBlocks(_)) => Fault::SessionLost,
        // It may have been applied before the session ended.
        Scope::Read | Scope::Update => Fault::OutcomeUnknown,
    };
    let (Op::WriteExtents(write) | Op::CheckpointJournal(v1::CheckpointJournal { write: Some(write), .. })) =
        &pending.op
    else {
        return fault;
    };
    let Some((session, sequence)) = pending.identity.filter(|_| pending.is_in_doubt) else { return Fault::SessionLost };
    let query = v1::FindOutcome { file: write.place.clone(), session: session.get(), sequence, journal: None };
    // Callers repeat a commit after `SessionLost`, which would duplicate an append.
    let unresolved = if write.append { Fault::OutcomeUnknown } else { fault };
    Fault::CommitInDoubt { query: query.into(), unresolved: unresolved.into() }
}

#[cfg(test)]
mod tests;
