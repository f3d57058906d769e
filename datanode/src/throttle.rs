//! Adapts the rate of copies for repair: the full rate while the disks are idle, and less when clients wait for them.
//!
//! 1. The rate never drops below [`MIN_RATE`].
//! 2. The rate is halved if a disk wait has exceeded the threshold since the last adjustment, and otherwise grows by a
//!    quarter.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The minimum rate in bytes per second.
const MIN_RATE: u64 = 8 << 20;
/// The minimum time between two adjustments of the rate.
const ADJUST_INTERVAL: Duration = Duration::from_millis(250);

/// The longest wait recorded since the last call of `take`.
#[derive(Debug, Default)]
pub(crate) struct LongestWait(AtomicU64);

impl LongestWait {
    pub(crate) fn record(&self, wait: Duration) {
        self.0.fetch_max(u64::try_from(wait.as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    pub(crate) fn take(&self) -> Duration {
        Duration::from_micros(self.0.swap(0, Ordering::Relaxed))
    }
}

/// The controller of the copy rate.
#[derive(Debug)]
pub(crate) struct Throttle {
    /// The current rate in bytes per second.
    rate: u64,
    max_rate: u64,
    /// The disk wait above which copies are slowed down.
    wait_threshold: Duration,
    last_adjusted: Duration,
}

impl Throttle {
    /// Creates a throttle that starts at its maximum of `max_rate` bytes per second.
    pub(crate) fn new(max_rate: u64, wait_threshold: Duration) -> Self {
        let max_rate = max_rate.max(MIN_RATE);
        Self { rate: max_rate, max_rate, wait_threshold, last_adjusted: Duration::ZERO }
    }

    /// Returns the current rate in bytes per second. If an adjustment is due, calls `longest_wait` for the longest disk
    /// wait since the previous one.
    pub(crate) fn rate(&mut self, now: Duration, longest_wait: impl FnOnce() -> Duration) -> u64 {
        if now >= self.last_adjusted + ADJUST_INTERVAL {
            self.last_adjusted = now;
            // This maintains invariants 1 and 2.
            self.rate = match longest_wait() > self.wait_threshold {
                true => (self.rate / 2).max(MIN_RATE),
                false => (self.rate + self.rate / 4).min(self.max_rate),
            };
        }
        self.rate
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const THRESHOLD: Duration = Duration::from_millis(50);
    const MIB: u64 = 1 << 20;

    #[test]
    fn rate_drops_under_load_and_recovers() {
        let mut throttle = Throttle::new(64 * MIB, THRESHOLD);
        let mut now = Duration::ZERO;
        let mut rate_after = |wait: Duration| {
            now += ADJUST_INTERVAL;
            throttle.rate(now, || wait) / MIB
        };
        assert_eq!(rate_after(THRESHOLD), 64, "the threshold is not exceeded");
        let falling_rates = [THRESHOLD * 2; 5].map(&mut rate_after);
        assert_eq!(falling_rates, [32, 16, 8, 8, 8], "the rate must halve down to the minimum (invariant 1)");
        let rising_rates = [Duration::ZERO; 12].map(&mut rate_after);
        assert_eq!(
            rising_rates,
            [10, 12, 15, 19, 24, 30, 38, 47, 59, 64, 64, 64],
            "the rate must grow by a quarter up to the maximum (invariant 2)"
        );
    }

    #[test]
    fn rate_is_constant_between_adjustments() {
        let mut throttle = Throttle::new(64 * MIB, THRESHOLD);
        throttle.rate(ADJUST_INTERVAL, || THRESHOLD * 2);
        assert_eq!(
            throttle.rate(ADJUST_INTERVAL * 2 - Duration::from_nanos(1), || unreachable!("no adjustment is due")),
            32 * MIB
        );
    }

    #[test]
    fn take_returns_longest_wait_and_resets_it() {
        let longest_wait = LongestWait::default();
        for millis in [3, 9, 5] {
            longest_wait.record(Duration::from_millis(millis));
        }
        assert_eq!((longest_wait.take(), longest_wait.take()), (Duration::from_millis(9), Duration::ZERO));
    }
}
