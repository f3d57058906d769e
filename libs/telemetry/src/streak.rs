//! Measures for how long a budget has stayed spent.

use std::time::{Duration, Instant};

use nonpoison::Mutex;

/// The pause between two refusals that ends a streak. Clients retry several times within it.
const MAX_PAUSE: Duration = Duration::from_secs(5);

/// The times of the first and the last refusal in a row.
#[derive(Debug, Default)]
pub struct RefusalStreak(Mutex<Option<(Instant, Instant)>>);

impl RefusalStreak {
    pub fn record(&self, now: Instant) {
        let mut streak = self.0.lock();
        *streak = Some((streak.filter(|(_, last)| now < *last + MAX_PAUSE).map_or(now, |(first, _)| first), now));
    }

    /// Returns the length of the streak in milliseconds, or zero if it has ended.
    pub fn millis(&self, now: Instant) -> u64 {
        let streak = self.0.lock().filter(|(_, last)| now < *last + MAX_PAUSE);
        streak.map_or(0, |(first, last)| u64::try_from(last.duration_since(first).as_millis()).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streak_lasts_until_a_pause() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let streak = RefusalStreak::default();
        [0, 4, 8].into_iter().for_each(|seconds| streak.record(at(seconds)));
        assert_eq!([12, 13].map(|seconds| streak.millis(at(seconds))), [8000, 0]);
        [13, 14].into_iter().for_each(|seconds| streak.record(at(seconds)));
        assert_eq!(streak.millis(at(14)), 1000);
    }
}
