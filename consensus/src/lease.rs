//! The read lease, which lets a leader serve reads without contacting the other members.
//!
//! A successful confirmation round shows that a majority has received a message from this leader since the round began.
//! None of them votes for another candidate until its election timeout has expired. No other leader can therefore be
//! elected within the shortest election timeout from the start of the round.
//!
//! These cases could break the argument, and are handled as follows:
//! - Timeouts count ticks, and a delayed member catches up on at most [`PAUSE_TICKS`] at once. [`LEASE_TICKS`]
//!   subtracts these, and a margin for clock drift.
//! - A restarted member does not remember its last leader, so it grants no vote for one election timeout (see
//!   [`Core::step`](crate::Core::step)).
//! - A leadership transfer bypasses the timeout, and its request may arrive late. The leader therefore takes no lease
//!   for the rest of its term.
//! - Other voters may form another majority. A membership change therefore ends the lease, and a round that began
//!   before it grants none.
//! - This member may have been paused. The lease is compared with the current time for every read, using a clock that
//!   keeps running while the machine is suspended.

use std::time::Duration;

/// The duration of a lease in ticks, from the start of its round.
pub(crate) const LEASE_TICKS: u32 = ELECTION_TICKS as u32 - PAUSE_TICKS - 2;
/// The number of remaining ticks at which a read triggers a renewal.
const RENEW_TICKS: u32 = LEASE_TICKS / 2;

/// The right to serve reads under the lease without calling the core, on any thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadPermit {
    /// The leader's commit index. No member has been given a later entry to apply.
    pub index: u64,
    /// The time at which the permit ends, on the clock of the core.
    pub expiry: Duration,
}

impl ReadPermit {
    /// Returns whether a read may use the state at `applied`, or any later one. The caller must obtain the permit and
    /// `now` after the read has arrived. A pause after that is harmless.
    pub fn allows(self, now: Duration, applied: u64) -> bool {
        now < self.expiry && applied >= self.index
    }
}

#[derive(Debug, Default)]
pub(crate) struct ReadLease {
    expiry: Option<Duration>,
    /// The start time of the round in progress.
    round_start: Option<Duration>,
    /// The term in which leases are disabled.
    disabled_term: u64,
}

impl ReadLease {
    /// Records the start of a confirmation round.
    pub(crate) fn start_round(&mut self, now: Duration) {
        self.round_start = Some(now);
    }

    /// Grants a lease for the round that has confirmed the leadership of `term`, unless leases are disabled in it.
    pub(crate) fn complete_round(&mut self, term: u64, tick: Duration) {
        if let Some(round_start) = self.round_start.take()
            && term != self.disabled_term
        {
            self.expiry = Some(round_start + tick * LEASE_TICKS);
        }
    }

    pub(crate) fn is_valid(&self, now: Duration) -> bool {
        self.expiry.is_some_and(|expiry| now < expiry)
    }

    /// Returns whether the lease is missing or close enough to its expiry to be renewed.
    pub(crate) fn needs_renewal(&self, now: Duration, tick: Duration) -> bool {
        self.expiry.is_none_or(|expiry| now + tick * RENEW_TICKS >= expiry)
    }

    /// Returns the expiry time, if a lease has been granted.
    pub(crate) fn expiry(&self) -> Option<Duration> {
        self.expiry
    }

    /// Returns the end of a [`ReadPermit`]. It ends when a renewal is due, so that the next read reaches the core and
    /// starts one.
    pub(crate) fn permit_expiry(&self, tick: Duration) -> Option<Duration> {
        let is_renewing = self.round_start.is_some();
        self.expiry.map(|expiry| if is_renewing { expiry } else { expiry - tick * RENEW_TICKS })
    }

    /// Revokes the lease and discards the round in progress, after a change of role or of the voters.
    pub(crate) fn end(&mut self) {
        (self.expiry, self.round_start) = (None, None);
    }

    /// Revokes the lease and grants no other in `term`, because leadership is being transferred.
    pub(crate) fn disable_for_term(&mut self, term: u64) {
        self.end();
        self.disabled_term = term;
    }
}

/// The shortest election timeout in ticks.
pub(crate) const ELECTION_TICKS: usize = 16;

/// The longest delay that a member catches up on, in ticks. A longer pause, as of a stopped process, counts as one
/// tick.
pub(crate) const PAUSE_TICKS: u32 = 8;
