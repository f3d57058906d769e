//! Flap damping for datanodes. A datanode that repeatedly disconnects and returns is held down: it gets new replicas
//! only if there is no other target.
//!
//! 1. A single return is a normal restart, and causes no hold.
//! 2. The hold time grows with the number of returns in the last hour, up to a limit.

use std::collections::VecDeque;
use std::time::Duration;

/// The period over which returns are counted.
const WINDOW: Duration = Duration::from_secs(3600);
/// The longest hold, as a multiple of the shortest.
const MAX_HOLD_FACTOR: u32 = 30;
const MAX_RETURNS: usize = 64;

/// The recent returns of one datanode. All times come from one monotonic clock.
#[derive(Debug, Clone, Default)]
pub struct Stability {
    returns: VecDeque<Duration>,
    held_until: Duration,
}

/// The remaining time of a hold, and the number of returns that caused it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HoldDown {
    pub left: Duration,
    /// The number of returns in the last hour.
    pub returns: usize,
}

impl Stability {
    /// Records that the datanode is back after an outage or restart. The second return holds it for `hold`, and each
    /// further one doubles that time.
    pub fn returned(&mut self, now: Duration, hold: Duration) {
        self.expire_returns(now);
        if self.returns.len() == MAX_RETURNS {
            self.returns.pop_front();
        }
        self.returns.push_back(now);
        // The first return causes no hold (invariant 1).
        let Some(doublings) = self.returns.len().checked_sub(2) else { return };
        let factor = MAX_HOLD_FACTOR.min(1 << doublings.min(16));
        self.held_until = self.held_until.max(now + hold.saturating_mul(factor));
    }

    /// Returns the current hold, or `None` if the datanode is not held down.
    pub fn held(&self, now: Duration) -> Option<HoldDown> {
        let remaining = self.held_until.checked_sub(now).filter(|remaining| !remaining.is_zero())?;
        let returns = self.returns.iter().filter(|returned_at| **returned_at + WINDOW > now).count();
        Some(HoldDown { left: remaining, returns })
    }

    fn expire_returns(&mut self, now: Duration) {
        while self.returns.front().is_some_and(|returned_at| *returned_at + WINDOW <= now) {
            self.returns.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const HOLD: Duration = seconds(30);

    const fn seconds(number: u64) -> Duration {
        Duration::from_secs(number)
    }

    /// Checks invariants 1 and 2.
    #[test]
    fn hold_doubles_with_each_return_after_the_first() {
        let mut stability = Stability::default();
        stability.returned(seconds(1000), HOLD);
        assert_eq!(stability.held(seconds(1000)), None);
        for (time, returns, hold_seconds) in [
            (1100, 2, 30),
            (1200, 3, 60),
            (1300, 4, 120),
            (1500, 5, 240),
            (1800, 6, 480),
            (2300, 7, 900),
            (3300, 8, 900),
        ] {
            stability.returned(seconds(time), HOLD);
            assert_eq!(stability.held(seconds(time)), Some(HoldDown { left: seconds(hold_seconds), returns }));
            assert_eq!(stability.held(seconds(time + hold_seconds)), None);
        }
    }

    #[test]
    fn returns_expire_after_an_hour() {
        let mut stability = Stability::default();
        stability.returned(seconds(0), HOLD);
        stability.returned(seconds(100), HOLD);
        stability.returned(seconds(3700), HOLD);
        assert_eq!(stability.held(seconds(3700)), None);
        stability.returned(seconds(3800), HOLD);
        assert_eq!(stability.held(seconds(3800)), Some(HoldDown { left: seconds(30), returns: 2 }));
    }

    proptest! {
        #[test]
        fn hold_never_exceeds_limit(gaps in prop::collection::vec(0_u64..2000, 0..200)) {
            let mut stability = Stability::default();
            let mut now = Duration::ZERO;
            for gap in gaps {
                now += seconds(gap);
                stability.returned(now, HOLD);
                prop_assert!(stability.held(now).is_none_or(|hold| hold.left <= MAX_HOLD_FACTOR * HOLD && hold.returns <= MAX_RETURNS));
                prop_assert_eq!(stability.held(now + MAX_HOLD_FACTOR * HOLD), None);
            }
        }
    }
}
