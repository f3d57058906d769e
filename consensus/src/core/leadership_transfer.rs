//! Transfers leadership to another member.
//!
//! The library sends one request to the target and gives up after an election timeout. The target may be unable to
//! campaign, because it has an unapplied membership change or a snapshot that is not durable yet; both are common after
//! a restart. Each target therefore gets a few ticks before the next one is tried, until one takes over or the transfer
//! times out.

use std::collections::BTreeSet;

use raft::ProgressState;
use tracing::{debug, info};

use super::{Core, Duration};
use crate::lease::ELECTION_TICKS;

/// The number of ticks that each target has to take over.
const ATTEMPT_TICKS: u64 = 6;
/// The number of ticks after which a transfer is abandoned and this member stays the leader.
const TRANSFER_TICKS: u64 = 3 * ELECTION_TICKS as u64;

/// A leadership transfer in progress.
#[derive(Debug)]
pub(super) struct LeadershipTransfer {
    /// The requested target, or `None` for any voter.
    target: Option<u64>,
    /// The targets that have been tried in this round.
    tried_targets: BTreeSet<u64>,
    /// The tick at which the next target is tried.
    retry_tick: u64,
    /// The tick at which the transfer is abandoned.
    deadline_tick: u64,
}

impl<P, R> Core<P, R> {
    /// Starts transferring leadership to `to`, or with `None` to the most up-to-date voter, and retries until the
    /// transfer times out. Does nothing unless this member is the leader and a target is alive.
    pub fn transfer(&mut self, now: Duration, to: Option<u64>) {
        let transfer = LeadershipTransfer {
            target: to,
            tried_targets: BTreeSet::new(),
            retry_tick: self.ticks + ATTEMPT_TICKS,
            deadline_tick: self.ticks + TRANSFER_TICKS,
        };
        if let Some(node) = self.next_target(now, &transfer).filter(|_| self.is_leader()) {
            self.lease.disable_for_term(self.node.raft.term);
            self.active_transfer = Some(transfer);
            self.try_target(node);
        }
    }

    /// Returns the best live voter that has not been tried, preferring those in the replicate state and then the
    /// longest log.
    fn next_target(&self, now: Duration, transfer: &LeadershipTransfer) -> Option<u64> {
        let own_id = self.settings.node;
        let voters = &self.node.store().group().voters;
        let is_eligible = |node: u64| {
            node != own_id
                && voters.contains(&node)
                && self.is_alive(now, node)
                && transfer.target.is_none_or(|target| node == target)
                && !transfer.tried_targets.contains(&node)
        };
        let candidates = self.node.raft.prs().iter().filter(|(node, _)| is_eligible(**node));
        let best = candidates
            .max_by_key(|(node, progress)| (progress.state == ProgressState::Replicate, progress.matched, **node));
        best.map(|(node, _)| *node)
    }

    fn try_target(&mut self, node: u64) {
        info!(node, "transferring leadership");
        if let Some(transfer) = &mut self.active_transfer {
            transfer.tried_targets.insert(node);
        }
        // The library ignores a repeated request for the same target unless the first is aborted.
        self.node.raft.abort_leader_transfer();
        self.node.transfer_leader(node);
    }

    /// Tries the next target if the current one has not taken over in time. Runs on every tick.
    pub(super) fn continue_transfer(&mut self) {
        if !self.is_leader() {
            self.active_transfer = None;
        }
        let Some(mut transfer) = self.active_transfer.take_if(|transfer| self.ticks >= transfer.retry_tick) else {
            return;
        };
        if self.ticks >= transfer.deadline_tick {
            info!("no member took over leadership");
            self.node.raft.abort_leader_transfer();
            return;
        }
        let next_target = self.next_target(self.now, &transfer).or_else(|| {
            debug!("all leadership transfer targets tried; retrying");
            transfer.tried_targets.clear();
            self.next_target(self.now, &transfer)
        });
        transfer.retry_tick = self.ticks + ATTEMPT_TICKS;
        self.active_transfer = Some(transfer);
        if let Some(node) = next_target {
            self.try_target(node);
        }
    }
}
