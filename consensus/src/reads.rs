//! Tracks the reads that wait for a read index, and then for the state to reach it.
//!
//! The leader confirms its commit index with a round of messages, or with the lease from an earlier round (see
//! `lease`). A follower's request joins the leader's next round. A round establishes the commit index at its start, and
//! any member whose state has reached that index may serve the reads.
//!
//! Each member runs one round at a time. Reads that arrive meanwhile share the next one, because a round that began
//! before a read proves nothing for it.

use std::collections::{BTreeMap, VecDeque};

/// The id that matches a response with its round. It is unique in the cluster.
pub(crate) type Context = Vec<u8>;
/// The members that have requested a read index, each with the context of its round.
pub(crate) type Requesters = BTreeMap<u64, Context>;

/// The length of a valid context in bytes.
const CONTEXT_LENGTH: usize = 24;

pub(crate) struct PendingReads<R> {
    queued_reads: Vec<R>,
    requesters: Requesters,
    round: Option<ReadRound<R>>,
    /// The part of the contexts that identifies this member and process.
    prefix: [u8; 16],
    round_count: u64,
    /// The reads that wait for the state to reach their index, in the order of their rounds.
    confirmed_reads: VecDeque<ConfirmedReads<R>>,
}

struct ConfirmedReads<R> {
    index: u64,
    /// The tick at which the index was confirmed.
    confirmed_at: u64,
    reads: Vec<R>,
}

struct ReadRound<R> {
    context: Context,
    reads: Vec<R>,
    requesters: Requesters,
}

impl<R> PendingReads<R> {
    /// Creates an empty queue. `seed` must differ at each start, so that responses to an earlier process do not match.
    pub(crate) fn new(node: u64, seed: u64) -> Self {
        let mut prefix = [0; 16];
        prefix[..8].copy_from_slice(&node.to_be_bytes());
        prefix[8..].copy_from_slice(&seed.to_be_bytes());
        let queued_reads = Vec::new();
        let requesters = Requesters::new();
        let confirmed_reads = VecDeque::new();
        Self { queued_reads, requesters, round: None, prefix, round_count: 0, confirmed_reads }
    }

    pub(crate) fn add(&mut self, ticket: R) {
        self.queued_reads.push(ticket);
    }

    /// Queues a member's request for a read index. It replaces an earlier one, because a member runs one round at a
    /// time.
    pub(crate) fn add_requester(&mut self, member: u64, context: &[u8]) {
        if context.len() == CONTEXT_LENGTH {
            self.requesters.insert(member, context.to_vec());
        }
    }

    /// Assigns `index` to all waiting reads under a lease, at the tick `confirmed_at`. Returns the members to respond
    /// to, or `None` if nothing was waiting.
    pub(crate) fn grant(&mut self, index: u64, confirmed_at: u64) -> Option<Requesters> {
        if self.queued_reads.is_empty() && self.requesters.is_empty() {
            return None;
        }
        self.confirmed_reads.push_back(ConfirmedReads {
            index,
            confirmed_at,
            reads: std::mem::take(&mut self.queued_reads),
        });
        Some(std::mem::take(&mut self.requesters))
    }

    /// Starts a round and returns its context. Returns `None` if one is in progress, or if nothing waits and `force` is
    /// not set.
    pub(crate) fn begin(&mut self, force: bool) -> Option<Context> {
        if self.round.is_some() || (self.queued_reads.is_empty() && self.requesters.is_empty() && !force) {
            return None;
        }
        self.round_count += 1;
        let context = [&self.prefix[..], &self.round_count.to_be_bytes()].concat();
        let reads = std::mem::take(&mut self.queued_reads);
        let requesters = std::mem::take(&mut self.requesters);
        self.round = Some(ReadRound { context: context.clone(), reads, requesters });
        Some(context)
    }

    /// Abandons the round in progress, and requeues its reads and requests for the next one.
    pub(crate) fn abandon_round(&mut self) {
        let Some(ReadRound { mut reads, mut requesters, .. }) = self.round.take() else { return };
        reads.append(&mut self.queued_reads);
        self.queued_reads = reads;
        requesters.append(&mut self.requesters);
        self.requesters = requesters;
    }

    /// Completes the round with `context` at the read index `index`, and returns the members to respond to. Returns
    /// `None` if that is not the round in progress.
    pub(crate) fn confirm_round(&mut self, context: &[u8], index: u64, confirmed_at: u64) -> Option<Requesters> {
        let ReadRound { reads, requesters, .. } = self.round.take_if(|round| round.context == context)?;
        self.confirmed_reads.push_back(ConfirmedReads { index, confirmed_at, reads });
        Some(requesters)
    }

    /// Takes the oldest batch of reads if a state at `applied` can serve it.
    pub(crate) fn release(&mut self, applied: u64) -> Option<Vec<R>> {
        self.confirmed_reads.pop_front_if(|batch| batch.index <= applied).map(|batch| batch.reads)
    }

    /// Returns the confirmation tick of the oldest reads that wait for the state, if any.
    pub(crate) fn oldest_confirmed(&self) -> Option<u64> {
        self.confirmed_reads.front().map(|batch| batch.confirmed_at)
    }

    /// Returns whether any read or request is pending.
    pub(crate) fn are_pending(&self) -> bool {
        self.has_unconfirmed() || !self.requesters.is_empty() || !self.confirmed_reads.is_empty()
    }

    /// Returns whether a read waits for its index, or a round is in progress.
    pub(crate) fn has_unconfirmed(&self) -> bool {
        !self.queued_reads.is_empty() || self.round.is_some()
    }

    /// Takes all pending reads, to be refused. The requests of other members are dropped; they retry with the current
    /// leader.
    pub(crate) fn refuse(&mut self) -> impl Iterator<Item = R> {
        self.requesters.clear();
        let confirmed_reads = std::mem::take(&mut self.confirmed_reads).into_iter().flat_map(|batch| batch.reads);
        let round = self.round.take().into_iter().flat_map(|round| round.reads);
        std::mem::take(&mut self.queued_reads).into_iter().chain(round).chain(confirmed_reads)
    }
}
