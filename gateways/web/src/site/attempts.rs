//! Rate limiting of failed sign-ins, by address and by access key.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use nonpoison::{Mutex, MutexGuard};

/// The number of failures that are allowed without a delay.
const BURST: f64 = 10.0;
/// The time in which the count of failures decreases by one.
const DECAY_INTERVAL: Duration = Duration::from_secs(30);
/// The maximum number of tracked addresses and keys. Beyond it, all attempts are rejected.
const MAX_TRACKED: usize = 100_000;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum AttemptSource {
    Address(IpAddr),
    Key(String),
}

/// A count of failures that decays over time.
#[derive(Debug, Clone, Copy)]
struct FailureCount {
    count: f64,
    updated_at: Instant,
}

impl FailureCount {
    fn count_at(self, now: Instant) -> f64 {
        (self.count - (now - self.updated_at).as_secs_f64() / DECAY_INTERVAL.as_secs_f64()).max(0.0)
    }
}

/// A leaky bucket of failures for each address and each access key.
#[derive(Debug, Default)]
pub(super) struct SignInLimiter(Mutex<HashMap<AttemptSource, FailureCount>>);

impl SignInLimiter {
    fn counts(&self) -> MutexGuard<'_, HashMap<AttemptSource, FailureCount>> {
        self.0.lock()
    }

    /// Admits an attempt, or returns the time to wait. The attempt counts as a failure until [`Self::record_success`],
    /// so that concurrent attempts cannot bypass the limit.
    pub(super) fn begin(&self, address: IpAddr, key: &str, now: Instant) -> Result<(), Duration> {
        let mut counts = self.counts();
        if counts.len() >= MAX_TRACKED {
            counts.retain(|_, failures| failures.count_at(now) > 0.0);
        }
        let sources = sources_of(address, key);
        let max_failures = sources
            .iter()
            .filter_map(|source| counts.get(source))
            .map(|failures| failures.count_at(now))
            .fold(0.0, f64::max);
        if max_failures + 1.0 > BURST {
            return Err(DECAY_INTERVAL.mul_f64(max_failures + 1.0 - BURST));
        }
        if counts.len() + sources.len() > MAX_TRACKED {
            return Err(DECAY_INTERVAL);
        }
        for source in sources {
            let count = counts.get(&source).map_or(0.0, |failures| failures.count_at(now)) + 1.0;
            counts.insert(source, FailureCount { count, updated_at: now });
        }
        Ok(())
    }

    /// Reverts the failure that [`Self::begin`] counted.
    pub(super) fn record_success(&self, address: IpAddr, key: &str, now: Instant) {
        let mut counts = self.counts();
        for source in sources_of(address, key) {
            if let Some(failures) = counts.get_mut(&source) {
                *failures = FailureCount { count: (failures.count_at(now) - 1.0).max(0.0), updated_at: now };
            }
        }
    }
}

fn sources_of(address: IpAddr, key: &str) -> [AttemptSource; 2] {
    [AttemptSource::Address(address.to_canonical()), AttemptSource::Key(key.to_owned())]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_limited_and_decay_over_time() {
        let limiter = SignInLimiter::default();
        let [address, other_address]: [IpAddr; 2] =
            ["127.0.0.1", "127.0.0.2"].map(|text| text.parse().expect("valid address"));
        let now = Instant::now();
        for _ in 0..10 {
            assert_eq!(limiter.begin(address, "K", now), Ok(()));
        }
        let wait = limiter.begin(address, "OTHER", now).expect_err("the address has reached the limit");
        assert!(wait <= DECAY_INTERVAL, "{wait:?}");
        assert!(limiter.begin(other_address, "K", now).is_err(), "the key has reached the limit");
        assert_eq!(limiter.begin(other_address, "OTHER", now), Ok(()));
        let later = now + DECAY_INTERVAL + Duration::from_secs(1);
        assert_eq!(limiter.begin(address, "K", later), Ok(()));
        assert!(limiter.begin(address, "K", later).is_err());
    }

    #[test]
    fn successful_attempts_are_not_limited() {
        let limiter = SignInLimiter::default();
        let address = "127.0.0.1".parse().expect("valid address");
        let now = Instant::now();
        for _ in 0..100 {
            assert_eq!(limiter.begin(address, "K", now), Ok(()));
            limiter.record_success(address, "K", now);
        }
    }
}
