//! Decides when a read is sent to which replica, including hedged reads. The caller does the IO and supplies the time.
//!
//! 1. At most two requests are in flight, and the second starts only when the first is late.
//! 2. The first reply wins. The caller drops the other request, whose connection is then in an unknown state.
//! 3. Each replica is tried at most once. The race ends when one has won or all have failed.

use std::time::Duration;

/// The race of one read. Replicas are numbered from 0, best first.
#[derive(Debug)]
pub(super) struct ReplicaRace {
    replica_count: usize,
    /// The index of the first replica that has not been tried.
    next_replica: usize,
    in_flight: usize,
    hedge_delay: Duration,
    late_at: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RaceInput {
    /// The time of [`ReplicaRace::late_at`] has passed. `may_hedge` is set if the budget allows a hedged read.
    Late {
        may_hedge: bool,
    },
    Replied(usize),
    Failed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RaceOutput {
    /// Send the request to this replica.
    Start(usize),
    /// Use the reply of this replica, and cancel the other request.
    Accept(usize),
    /// Fail the read, because all replicas have failed.
    GiveUp,
}

impl ReplicaRace {
    /// Creates a race in which a request is late after `hedge_delay`.
    pub(super) fn new(replica_count: usize, hedge_delay: Duration) -> Self {
        Self { replica_count, next_replica: 0, in_flight: 0, hedge_delay, late_at: None }
    }

    pub(super) fn start(&mut self, now: Duration) -> RaceOutput {
        self.start_next(now)
    }

    /// Returns the time at which to send [`RaceInput::Late`], or `None` if no hedged read is possible.
    pub(super) const fn late_at(&self) -> Option<Duration> {
        self.late_at
    }

    pub(super) fn handle(&mut self, now: Duration, input: RaceInput) -> Option<RaceOutput> {
        match input {
            RaceInput::Late { may_hedge } => {
                self.late_at = None;
                may_hedge.then(|| self.start_next(now))
            }
            RaceInput::Replied(replica) => Some(RaceOutput::Accept(replica)),
            RaceInput::Failed => {
                self.in_flight -= 1;
                (self.in_flight == 0).then(|| self.start_next(now))
            }
        }
    }

    fn start_next(&mut self, now: Duration) -> RaceOutput {
        if self.next_replica == self.replica_count {
            return RaceOutput::GiveUp;
        }
        self.next_replica += 1;
        self.in_flight += 1;
        // A request to the last replica cannot be hedged.
        self.late_at = (self.in_flight == 1 && self.next_replica < self.replica_count).then(|| now + self.hedge_delay);
        RaceOutput::Start(self.next_replica - 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEDGE_DELAY: Duration = Duration::from_millis(10);

    fn ms(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    #[test]
    fn timely_reply_needs_no_hedge() {
        let mut race = ReplicaRace::new(3, HEDGE_DELAY);
        assert_eq!(race.start(ms(5)), RaceOutput::Start(0));
        assert_eq!(race.late_at(), Some(ms(15)));
        assert_eq!(race.handle(ms(6), RaceInput::Replied(0)), Some(RaceOutput::Accept(0)));
    }

    /// Checks invariants 1 and 2.
    #[test]
    fn late_request_is_hedged_once() {
        let mut race = ReplicaRace::new(3, HEDGE_DELAY);
        assert_eq!(race.start(ms(0)), RaceOutput::Start(0));
        assert_eq!(race.handle(ms(10), RaceInput::Late { may_hedge: true }), Some(RaceOutput::Start(1)));
        assert_eq!(race.late_at(), None);
        assert_eq!(race.handle(ms(11), RaceInput::Replied(1)), Some(RaceOutput::Accept(1)));
    }

    #[test]
    fn late_request_is_not_hedged_without_budget() {
        let mut race = ReplicaRace::new(2, HEDGE_DELAY);
        assert_eq!(race.start(ms(0)), RaceOutput::Start(0));
        assert_eq!(race.handle(ms(10), RaceInput::Late { may_hedge: false }), None);
        assert_eq!(race.late_at(), None);
        assert_eq!(race.handle(ms(99), RaceInput::Failed), Some(RaceOutput::Start(1)));
        assert_eq!(race.late_at(), None, "no replica is left");
        assert_eq!(race.handle(ms(99), RaceInput::Failed), Some(RaceOutput::GiveUp));
    }

    /// Checks invariant 3.
    #[test]
    fn failed_request_is_replaced_when_none_is_in_flight() {
        let mut race = ReplicaRace::new(4, HEDGE_DELAY);
        assert_eq!(race.start(ms(0)), RaceOutput::Start(0));
        assert_eq!(race.handle(ms(1), RaceInput::Failed), Some(RaceOutput::Start(1)));
        assert_eq!(race.late_at(), Some(ms(11)));
        assert_eq!(race.handle(ms(11), RaceInput::Late { may_hedge: true }), Some(RaceOutput::Start(2)));
        assert_eq!(race.handle(ms(12), RaceInput::Failed), None, "the other request is still in flight");
        assert_eq!(race.handle(ms(13), RaceInput::Failed), Some(RaceOutput::Start(3)));
        assert_eq!(race.handle(ms(14), RaceInput::Failed), Some(RaceOutput::GiveUp));
    }

    #[test]
    fn race_without_replicas_fails_immediately() {
        assert_eq!(ReplicaRace::new(0, HEDGE_DELAY).start(ms(0)), RaceOutput::GiveUp);
    }
}
