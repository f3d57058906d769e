//! Batches requests into log entries, and matches committed entries with their waiters.

use namespace::command::{
    AdoptStripe, Command, Delete, DropUnlisted, Exchange, KeepMargin, Mkdir, PutInline, RemoveXattr, Rename,
    ReplicasDeleted, Request, SetAttr, SetQuota, SetXattr,
};
use namespace::log::LogEntryBatch;
use raft::eraftpb::{Entry, EntryType};
use tracing::debug;

use super::{Core, CoreOutput, announce};
use crate::execute::{Committed, Waiter};
use crate::{ENTRY_BYTES, ENTRY_REQUESTS, Proposal, RaftRefusal};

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
        let mut batch = LogEntryBatch::default();
        let mut bytes = 0;
        let mut waiters = Vec::new();
        for proposal in proposals {
            if self.pending_requests + batch.requests.len() >= MAX_PENDING_REQUESTS {
                self.outputs.push(CoreOutput::Refused(proposal.ticket, RaftRefusal::Busy));
                continue;
            }
            let size = proposal.requests.iter().map(estimated_size).sum::<usize>();
            let requests = batch.requests.len() + proposal.requests.len();
            if !batch.requests.is_empty() && (requests > ENTRY_REQUESTS || bytes + size > ENTRY_BYTES) {
                self.propose_entry(std::mem::take(&mut batch), std::mem::take(&mut waiters));
                bytes = 0;
            }
            bytes += size;
            waiters.push(Waiter { requests: proposal.requests.len(), ticket: proposal.ticket });
            batch.requests.extend(proposal.requests);
        }
        if !batch.requests.is_empty() {
            self.propose_entry(batch, waiters);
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

/// Estimates the encoded size of a request in bytes. Only fields that can be large are counted individually.
fn estimated_size(request: &Request) -> usize {
    const OVERHEAD: usize = 160;
    let groups = request.principal.as_ref().map_or(0, |principal| 5 * principal.groups.len());
    OVERHEAD
        + groups
        + match &request.command {
            Command::PutInline(PutInline { content, destination, .. }) => content.len() + destination.place.path.len(),
            Command::Mkdir(Mkdir { place, .. })
            | Command::Delete(Delete { place, .. })
            | Command::SetAttr(SetAttr { place, .. })
            | Command::SetQuota(SetQuota { place, .. }) => place.path.len(),
            Command::Rename(Rename { from, to, .. }) | Command::Exchange(Exchange { first: from, second: to }) => {
                from.path.len() + to.path.len()
            }
            Command::SetXattr(SetXattr { place, name, value, .. }) => place.path.len() + name.len() + value.len(),
            Command::RemoveXattr(RemoveXattr { place, name }) => place.path.len() + name.len(),
            Command::ReplicasDeleted(ReplicasDeleted { replicas, .. }) => 32 * replicas.len(),
            Command::DropUnlisted(DropUnlisted { replicas, .. }) => 24 * replicas.len(),
            Command::KeepMargin(KeepMargin { outages, .. }) => 9 * outages.nodes.len() + 17 * outages.volumes.len(),
            Command::AdoptStripe(AdoptStripe { description }) => {
                description.columns.iter().map(|column| 32 + 32 * column.blocks.len()).sum()
            }
            _ => 0,
        }
}
