//! Batches requests into log entries, and matches committed entries with their waiters.

use namespace::log::LogEntryBatch;
use raft::eraftpb::{Entry, EntryType};
use tracing::debug;

use super::{Core, CoreOutput, announce};
use crate::execute::{Committed, Waiter};
use crate::{EntryRequests, Proposal, RaftRefusal};

/// The maximum number of proposed requests that are not committed yet. Further proposals are refused as busy.
const MAX_PENDING_REQUESTS: usize = 1 << 16;

/// A proposed entry that is not committed yet, with its waiters.
pub(super) struct PendingEntry<P> {
    pub(super) index: u64,
    pub(super) term: u64,
    pub(super) waiters: Vec<Waiter<P>>,
    pub(super) requests: usize,
    /// Whether the entry is a membership change.
    pub(super) change: bool,
}

impl<P, R> Core<P, R> {
    /// Queues a proposal. The next [`advance`](Self::advance) proposes it, or refuses it if this member is not the
    /// leader.
    pub fn submit(&mut self, proposal: Proposal<P>) {
        self.proposals.push(proposal);
    }

    /// Returns whether the caller must propose `Format`, because this member leads an unformatted cluster. Returns
    /// `true` at most once per term.
    pub fn format_due(&mut self) -> bool {
        let is_due = self.is_leader()
            && self.node.raft.apply_to_current_term()
            && !self.progress.formatted
            && self.format_proposed != self.node.raft.term;
        if is_due {
            self.format_proposed = self.node.raft.term;
        }
        is_due
    }

    pub(super) fn propose(&mut self) {
        if self.proposals.is_empty() {
            return;
        }
        let proposals = std::mem::take(&mut self.proposals);
        if !self.is_leader() {
            let refusals =
                proposals.into_iter().map(|proposal| CoreOutput::Refused(proposal.ticket, RaftRefusal::NotLeader));
            self.outputs.extend(refusals);
            return;
        }
        let mut batch = EntryRequests::default();
        let mut waiters = Vec::new();
        for Proposal { requests, ticket } in proposals {
            if self.pending_requests + batch.as_slice().len() >= MAX_PENDING_REQUESTS {
                self.outputs.push(CoreOutput::Refused(ticket, RaftRefusal::Busy));
                continue;
            }
            if !batch.has_room_for(&requests) {
                self.propose_entry(std::mem::take(&mut batch).into(), std::mem::take(&mut waiters));
            }
            waiters.push(Waiter { requests: requests.as_slice().len(), ticket });
            batch.append(requests);
        }
        if !waiters.is_empty() {
            self.propose_entry(batch.into(), waiters);
        }
    }

    fn propose_entry(&mut self, batch: LogEntryBatch, waiters: Vec<Waiter<P>>) {
        let requests = batch.requests.len();
        if let Err(error) = self.node.propose(Vec::new(), batch.encode()) {
            // The library drops the proposal if too much is uncommitted or a leadership transfer is in progress.
            debug!(%error, requests, "proposal refused");
            self.outputs
                .extend(waiters.into_iter().map(|waiter| CoreOutput::Refused(waiter.ticket, RaftRefusal::Busy)));
            return;
        }
        let index = self.node.raft.raft_log.last_index();
        let term = self.node.raft.term;
        if batch.requests.iter().any(announce::is_urgent) {
            self.last_urgent = index;
        }
        self.pending_requests += requests;
        self.pending_entries.push_back(PendingEntry { index, term, waiters, requests, change: false });
    }

    /// Pairs a committed entry with its waiters, and refuses those whose entry was replaced (invariant 3). A membership
    /// change that was proposed during another one arrives as an empty normal entry, and is refused as busy.
    pub(super) fn match_waiters(&mut self, entry: Entry) -> Committed<P> {
        let is_change = entry.get_entry_type() == EntryType::EntryConfChangeV2;
        let mut waiters = Vec::new();
        while self.pending_entries.front().is_some_and(|pending_entry| pending_entry.index <= entry.index) {
            let pending_entry = self.pending_entries.pop_front().expect("the queue is not empty");
            self.pending_requests -= pending_entry.requests;
            let refusal = if (pending_entry.index, pending_entry.term) != (entry.index, entry.term) {
                RaftRefusal::Unknown
            } else if pending_entry.change != is_change {
                RaftRefusal::Busy
            } else {
                waiters = pending_entry.waiters;
                continue;
            };
            self.outputs
                .extend(pending_entry.waiters.into_iter().map(|waiter| CoreOutput::Refused(waiter.ticket, refusal)));
        }
        let group = if is_change { self.apply_membership_change(&entry) } else { None };
        Committed { entry, waiters, group }
    }

    pub(super) fn refuse_proposals(&mut self) {
        let queued_tickets = std::mem::take(&mut self.proposals).into_iter().map(|proposal| proposal.ticket);
        let waiters = std::mem::take(&mut self.pending_entries).into_iter().flat_map(|entry| entry.waiters);
        let tickets = queued_tickets.chain(waiters.map(|waiter| waiter.ticket));
        self.outputs.extend(tickets.map(|ticket| CoreOutput::Refused(ticket, RaftRefusal::NotLeader)));
        self.pending_requests = 0;
    }
}
