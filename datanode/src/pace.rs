//! A rate limit in bytes per second that concurrent transfers share.

use std::time::Duration;

use nonpoison::Mutex;
use tokio::time::Instant;

/// A transfer may begin this much before its turn. A sleep lasts at least one tick of the timer, a millisecond, so sleeping
/// before each small transfer would limit the number of transfers instead of their bytes.
const MAX_LEAD: Duration = Duration::from_millis(5);

/// Delays each transfer until the earlier ones have used their share of time.
#[derive(Debug)]
pub(crate) struct ByteRateLimiter {
    reserved_until: Mutex<Instant>,
}

impl ByteRateLimiter {
    pub(crate) fn new() -> Self {
        Self { reserved_until: Mutex::new(Instant::now()) }
    }

    /// Reserves time for `bytes` at `rate` bytes per second, and returns when the transfer may start. Unused time does
    /// not accumulate.
    fn reserve(&self, now: Instant, bytes: u64, rate: u64) -> Instant {
        let nanos = u128::from(bytes) * 1_000_000_000 / u128::from(rate.max(1));
        let duration = Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        let mut reserved_until = self.reserved_until.lock();
        let start = (*reserved_until).max(now);
        *reserved_until = start + duration;
        start
    }

    /// Waits until `bytes` may be transferred at `rate` bytes per second. A rate of 0 is unlimited.
    pub(crate) async fn wait(&self, bytes: u64, rate: u64) {
        if rate > 0 {
            let now = Instant::now();
            let delay = (self.reserve(now, bytes, rate) - now).saturating_sub(MAX_LEAD);
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservations_are_sequential_and_idle_time_is_lost() {
        let limiter = ByteRateLimiter::new();
        let start = Instant::now() + Duration::from_secs(1);
        let after = |millis| start + Duration::from_millis(millis);
        let starts =
            [(0, 1000), (0, 500), (100, 500)].map(|(millis, bytes)| limiter.reserve(after(millis), bytes, 1000));
        assert_eq!(starts, [after(0), after(1000), after(1500)]);
        assert_eq!(limiter.reserve(after(9000), 1, 1000), after(9000));
        assert_eq!(limiter.reserve(after(9000), 1, 1000), after(9001));
    }

    #[tokio::test(start_paused = true)]
    async fn small_transfers_reach_the_rate_and_do_not_exceed_it() {
        let limiter = ByteRateLimiter::new();
        let start = Instant::now();
        for _ in 0..8192 {
            limiter.wait(4096, 32 << 20).await;
        }
        assert!((990..=1000).contains(&start.elapsed().as_millis()), "{:?}", start.elapsed());
    }
}
