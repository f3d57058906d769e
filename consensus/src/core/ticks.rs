//! Converts elapsed time into Raft ticks, and lets an idle member sleep through those without work.

use std::time::Duration;

use tracing::warn;

use super::{Core, HEARTBEAT_TICKS};
use crate::lease::{ELECTION_TICKS, PAUSE_TICKS};
use crate::timeouts;

/// The number of ticks between two attempts to truncate the log.
const TRUNCATE_TICKS: u64 = 100;
/// The number of ticks between two attempts to promote a learner.
const CHANGE_TICKS: u64 = 4;
/// The maximum number of ticks for which an idle follower sleeps.
const IDLE_TICKS: u64 = 4;

impl<P, R> Core<P, R> {
    /// Returns the latest time at which [`advance`](Self::advance) must be called, which is the time of the next tick
    /// with work.
    pub fn deadline(&self) -> Duration {
        self.next_tick + self.settings.tick * self.idle_ticks()
    }

    /// Returns the number of upcoming ticks that only advance counters.
    fn idle_ticks(&self) -> u32 {
        let raft = &self.node.raft;
        let is_waiting = self.pending_snapshot.is_some() || self.suspended_ready.is_some() || self.reads.are_pending();
        if self.stalled || self.active_transfer.is_some() || is_waiting {
            return 0;
        }
        let ticks_until = |interval: u64| interval - self.ticks % interval;
        let ticks_until_work = if self.is_leader() {
            ticks_until(CHANGE_TICKS).min(HEARTBEAT_TICKS.saturating_sub(raft.heartbeat_elapsed()) as u64)
        } else {
            (self.election_timeout().saturating_sub(raft.election_elapsed) as u64).min(IDLE_TICKS)
        };
        ticks_until_work.min(ticks_until(TRUNCATE_TICKS)).saturating_sub(1) as u32
    }

    /// Counts the idle ticks that have elapsed. Other ticks wait for [`advance`](Self::advance), so that a queued
    /// message from the leader is handled before an election can start.
    pub(super) fn skip_idle_ticks(&mut self, now: Duration) {
        // Detect a pause before catching up on any tick. Leases depend on this order (see `lease`).
        if now > self.next_tick + self.settings.tick * PAUSE_TICKS {
            warn!(pause = ?(now - self.next_tick), "process pause detected");
            self.next_tick = now;
        }
        for _ in 0..self.idle_ticks() {
            if now < self.next_tick {
                return;
            }
            self.next_tick += self.settings.tick;
            self.count_tick();
        }
    }

    fn election_timeout(&self) -> usize {
        match self.stalled {
            false => timeouts::election_timeout(self.settings.seed, self.node.raft.term, ELECTION_TICKS),
            true => 2 * ELECTION_TICKS - 1,
        }
    }

    fn count_tick(&mut self) {
        self.ticks += 1;
        // Override the random timeout that the library draws at every role change (invariant 7). Only ticks read it.
        let timeout = self.election_timeout();
        self.node.raft.set_randomized_election_timeout(timeout);
        // A single voter wins as soon as it campaigns, and the library panics if entries are not durable by then.
        let is_sole_voter = self.node.raft.prs().is_singleton();
        let is_durable = !is_sole_voter || self.progress.written >= self.last_submitted;
        // A stalled member could not persist its own vote, so its clock stops one tick before it would campaign.
        // Stopping earlier would make it refuse its vote to others.
        let would_campaign = self.stalled && self.node.raft.election_elapsed + 1 >= timeout;
        if self.is_leader() || (is_durable && !would_campaign && !self.is_snapshot_pending()) {
            self.node.tick();
        }
    }

    pub(super) fn on_tick(&mut self, persisted_by: impl Fn(u64) -> u64) {
        self.count_tick();
        self.continue_transfer();
        if self.ticks.is_multiple_of(CHANGE_TICKS) {
            self.promote();
        }
        if self.ticks.is_multiple_of(TRUNCATE_TICKS) {
            self.truncate(persisted_by, self.settings.truncate_entries);
            self.watch_snapshots();
        }
    }
}
