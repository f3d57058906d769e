//! Decides when a member may serve a linearizable read.
//!
//! The leader confirms its leadership. A follower requests a read index from the leader (invariant 2) and waits until
//! its state has reached it. It repeats the request after a timeout or a change of leader. If that fails for too long,
//! it refuses the reads, and their clients try another member.

use raft::eraftpb::{Message, MessageType};
use tracing::debug;

use super::{Core, CoreOutput};
use crate::RaftRefusal;
use crate::lease::{ELECTION_TICKS, ReadPermit};
use crate::reads::Requesters;

/// The number of ticks after which a follower repeats its read index request.
const RETRY_TICKS: u64 = 4;
/// The number of ticks without progress after which a follower refuses its reads.
const READ_TIMEOUT_TICKS: u64 = ELECTION_TICKS as u64;

/// The outstanding read index request of a follower.
#[derive(Debug, Clone, Copy)]
pub(super) struct ForwardedReads {
    /// The id and the term of the leader to which it was sent.
    target: (u64, u64),
    /// The tick at which it was sent.
    sent_at: u64,
    /// The tick since which reads have been waiting without a response.
    waiting_since: u64,
}

impl<P, R> Core<P, R> {
    /// Queues a read. Its ticket is returned in [`CoreOutput::Readable`] or [`CoreOutput::ReadRefused`].
    pub fn read(&mut self, ticket: R) {
        self.reads.add(ticket);
    }

    /// Returns the output that publishes the current permit, if it has changed.
    pub(super) fn update_permit(&mut self) -> Option<CoreOutput<P, R>> {
        // A lease implies a commit in this term, so the index covers those of earlier leaders.
        let expiry = self.lease.permit_expiry(self.settings.tick).filter(|_| self.is_leader());
        let permit = expiry.map(|expiry| ReadPermit { index: self.node.raft.raft_log.committed, expiry });
        (std::mem::replace(&mut self.last_permit, permit) != permit).then_some(CoreOutput::Permit(permit))
    }

    pub(super) fn begin_reads(&mut self) {
        if self.is_leader() {
            self.forwarded_reads = None;
            self.confirm_leadership();
        } else if self.leader_term.is_none() {
            self.request_read_index();
        }
    }

    fn confirm_leadership(&mut self) {
        // A leader does not know the commit index until an entry of its own term is committed, and the library would
        // silently drop the round.
        if !self.node.raft.commit_to_current_term() {
            return;
        }
        let now = self.now;
        let tick = self.settings.tick;
        let commit_index = self.node.raft.raft_log.committed;
        let lease_requesters = if self.lease.is_valid(now) { self.reads.grant(commit_index, self.ticks) } else { None };
        let needs_renewal = lease_requesters.is_some() && self.lease.needs_renewal(now, tick);
        if let Some(requesters) = lease_requesters {
            self.send_read_index(requesters, commit_index);
        }
        if let Some(context) = self.reads.begin(needs_renewal) {
            self.lease.start_round(now);
            self.node.read_index(context);
        }
    }

    /// Completes a confirmation round of this leader: extends the lease and responds to the followers that wait for it.
    pub(super) fn handle_read_state(&mut self, context: &[u8], index: u64) {
        if let Some(requesters) = self.reads.confirm_round(context, index, self.ticks) {
            self.lease.complete_round(self.node.raft.term, self.settings.tick);
            self.send_read_index(requesters, index);
        }
    }

    fn send_read_index(&mut self, requesters: Requesters, index: u64) {
        requesters.keys().for_each(|member| self.announce_commit(*member, index));
        let response = |(member, context): (u64, Vec<u8>)| Message {
            index,
            context: context.into(),
            ..self.message(MessageType::MsgReadIndexResp, member)
        };
        let messages = requesters.into_iter().map(response).collect();
        self.send(messages);
    }

    fn message(&self, kind: MessageType, to: u64) -> Message {
        Message { msg_type: kind, from: self.settings.node, to, term: self.node.raft.term, ..Message::default() }
    }

    /// Queues the read index request of another member. It is ignored unless this member is the leader.
    pub(super) fn handle_read_request(&mut self, message: &Message) {
        let is_member = self.node.raft.prs().get(message.from).is_some();
        if is_member && self.is_leader() {
            self.reads.add_requester(message.from, &message.context);
        }
    }

    /// Handles a read index response. The index is valid even if the leader has changed since the round began.
    pub(super) fn handle_read_response(&mut self, message: &Message) {
        if !self.is_leader() && self.reads.confirm_round(&message.context, message.index, self.ticks).is_some() {
            self.forwarded_reads = None;
        }
    }

    fn request_read_index(&mut self) {
        let ticks = self.ticks;
        let target = (self.node.raft.leader_id, self.node.raft.term);
        let previous_request = self.forwarded_reads.filter(|_| self.reads.has_unconfirmed());
        let waiting_since = previous_request
            .map_or(ticks, |request| request.waiting_since)
            .min(self.reads.oldest_confirmed().unwrap_or(ticks));
        if ticks - waiting_since >= READ_TIMEOUT_TICKS {
            debug!(leader = target.0, "timed out waiting for a read index, or for the state to reach it");
            self.forwarded_reads = None;
            self.refuse_reads();
            return;
        }
        if !self.reads.has_unconfirmed() {
            self.forwarded_reads = None;
            return;
        }
        let is_in_flight =
            previous_request.is_some_and(|request| request.target == target && ticks - request.sent_at < RETRY_TICKS);
        if !is_in_flight {
            self.reads.abandon_round();
        }
        let new_round = if target.0 == 0 { None } else { self.reads.begin(false) };
        let sent_at = if is_in_flight { previous_request.map_or(ticks, |request| request.sent_at) } else { ticks };
        self.forwarded_reads = Some(ForwardedReads { target, sent_at, waiting_since });
        if let Some(context) = new_round {
            let request = Message { context: context.into(), ..self.message(MessageType::MsgReadIndex, target.0) };
            self.send(vec![request]);
        }
    }

    pub(super) fn refuse_reads(&mut self) {
        let reads = self.reads.refuse();
        self.outputs.extend(reads.map(|ticket| CoreOutput::ReadRefused(ticket, RaftRefusal::NotLeader)));
    }
}

#[cfg(test)]
mod tests;
