//! A rate limit in bytes per second that concurrent transfers share.

use std::time::Duration;

use nonpoison::Mutex;
use tokio::time::Instant;

/// A transfer may begin this much before its turn. A sleep lasts at least one tick of the timer, a millisecond, so sleeping
/// before each small transfer would limit the number of transfers instead of their bytes.
const MAX_LEAD: Duration = Duration::from_millis(5);

/// Delays each transfer until the earlier ones have used their share of time.
#[derive(Debug)]
pub(crate) struct Pace {
    until: Mutex<Instant>,
}

impl Pace {
    pub(crate) fn new() -> Self {
        Self { until: Mutex::new(Instant::now()) }
    }

    /// When so many bytes may be taken in; they count from then on. Time that nobody used is not saved up.
    fn turn(&self, now: Instant, bytes: u64, rate: u64) -> Instant {
        let nanos = u128::from(bytes) * 1_000_000_000 / u128::from(rate.max(1));
        let took = Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        let mut until = self.until.lock();
        let begins = (*until).max(now);
        *until = begins + took;
        begins
    }

    /// Waits for the turn of so many bytes; at rate 0 there is nothing to wait for.
    pub(crate) async fn wait(&self, bytes: u64, rate: u64) {
        if rate > 0 {
            let now = Instant::now();
            let delay = (self.turn(now, bytes, rate) - now).saturating_sub(MAX_LEAD);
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
    fn bytes_have_their_time_one_after_the_other_and_none_is_saved_up() {
        let pace = Pace::new();
        let start = Instant::now() + Duration::from_secs(1);
        let after = |millis| start + Duration::from_millis(millis);
        let turns = [(0, 1000), (0, 500), (100, 500)].map(|(at, bytes)| pace.turn(after(at), bytes, 1000));
        assert_eq!(turns, [after(0), after(1000), after(1500)]);
        assert_eq!(pace.turn(after(9000), 1, 1000), after(9000));
        assert_eq!(pace.turn(after(9000), 1, 1000), after(9001));
    }

    #[tokio::test(start_paused = true)]
    async fn small_transfers_reach_the_rate_and_do_not_exceed_it() {
        let pace = Pace::new();
        let start = Instant::now();
        for _ in 0..8192 {
            pace.wait(4096, 32 << 20).await;
        }
        assert!((990..=1000).contains(&start.elapsed().as_millis()), "{:?}", start.elapsed());
    }
}
