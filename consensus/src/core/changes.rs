//! Proposes and applies membership changes.

use raft::ProgressState;
use raft::eraftpb::Entry;
use tracing::{info, warn};

use super::proposals::PendingEntry;
use super::{Core, Duration};
use crate::execute::Waiter;
use crate::group::{self, ChangeError, Group, MembershipChange};

/// The number of silent ticks after which a member does not count toward the quorum of a change. It spans several
/// election timeouts, because a busy member recovers.
const ALIVE_TICKS: u32 = 64;
/// The maximum number of entries by which a learner may lag and still be promoted.
const MAX_LEARNER_LAG: u64 = 1024;

impl<P, R> Core<P, R> {
    /// Proposes a membership change. On success, the ticket is returned later with the committed entry or with a
    /// refusal.
    pub fn change(
        &mut self,
        now: Duration,
        change: &MembershipChange,
        ticket: impl FnOnce() -> P,
    ) -> Result<(), ChangeError> {
        self.propose_change(now, change)?;
        let index = self.node.raft.raft_log.last_index();
        let term = self.node.raft.term;
        let waiters = vec![Waiter { requests: 0, ticket: ticket() }];
        self.pending_entries.push_back(PendingEntry { index, term, waiters, requests: 0, change: true });
        Ok(())
    }

    fn propose_change(&mut self, now: Duration, change: &MembershipChange) -> Result<(), ChangeError> {
        if !self.is_leader() {
            return Err(ChangeError::NotLeader);
        }
        let group = self.node.store().group();
        let entry = group.propose(self.settings.node, change)?;
        let raft = &self.node.raft;
        // In these states the library would replace the change with an empty entry.
        if !raft.apply_to_current_term() || raft.has_pending_conf() || !group.outgoing.is_empty() {
            return Err(ChangeError::Pending);
        }
        let voters = group.voters_after(change);
        let live_voters: Vec<u64> =
            voters.iter().copied().filter(|node| self.is_active_within(now, *node, ALIVE_TICKS)).collect();
        let quorum = voters.len() / 2 + 1;
        if voters != group.voters && live_voters.len() < quorum {
            return Err(ChangeError::NoQuorum { voters, live: live_voters, needed: quorum });
        }
        // The library drops the proposal if too much is uncommitted or a leadership transfer is in progress.
        self.node.propose_conf_change(Vec::new(), entry).map_err(|_| ChangeError::Pending)?;
        info!(?change, "membership change proposed");
        Ok(())
    }

    /// Proposes to record these member addresses in the group. Does nothing unless this member is the leader and no
    /// change is pending.
    pub fn record(&mut self, now: Duration, addresses: Vec<(u64, String)>) {
        if self.is_leader() && !self.node.raft.has_pending_conf() && !addresses.is_empty() {
            // A refusal is harmless, because the caller retries.
            let _ = self.propose_change(now, &MembershipChange::Record(addresses));
        }
    }

    /// Proposes to promote a learner that has caught up.
    pub(super) fn promote(&mut self) {
        let raft = &self.node.raft;
        if !self.is_leader() || raft.has_pending_conf() {
            return;
        }
        let last_index = raft.raft_log.last_index();
        let learners = self.node.store().group().learners.iter().copied();
        let candidate = learners.clone().find(|node| {
            let progress = raft.prs().get(*node);
            // After a snapshot, a member stays in the probe state until the next entry, which may take a long time.
            self.is_alive(self.now, *node)
                && progress.is_some_and(|progress| {
                    let is_caught_up =
                        progress.state == ProgressState::Replicate && progress.matched + MAX_LEARNER_LAG >= last_index;
                    is_caught_up || progress.matched == last_index
                })
        });
        if let Some(node) = candidate {
            // A refusal is harmless, because a later tick retries.
            let _ = self.propose_change(self.now, &MembershipChange::Promote(node));
        }
    }

    /// Applies a committed membership change to the library and the storage, and returns the new group. Returns `None`
    /// if the entry cannot be decoded.
    pub(super) fn apply_membership_change(&mut self, entry: &Entry) -> Option<Group> {
        self.last_change = entry.index;
        let (change, updated_members) = group::read(&entry.data)?;
        let old_group = self.node.store().group().clone();
        let group = match self.node.raft.apply_conf_change(&change) {
            Ok(state) => old_group.after(entry.index, state, updated_members),
            // The error is deterministic, so all members keep the same group.
            Err(error) => {
                warn!(index = entry.index, %error, "membership change has no effect");
                old_group
            }
        };
        self.node.mut_store().set_group(group.clone());
        // The new voters may form a majority that does not honor the lease (see `lease`).
        self.lease.end();
        info!(index = entry.index, voters = ?group.voters, learners = ?group.learners, "membership changed");
        let own_id = self.settings.node;
        if self.is_leader() && !group.voters.contains(&own_id) && !group.outgoing.contains(&own_id) {
            // The previous leader has proposed this member's removal. The library would let it keep leading.
            let term = self.node.raft.term;
            self.node.raft.become_follower(term, 0);
        }
        Some(group)
    }
}

#[cfg(test)]
mod tests;
