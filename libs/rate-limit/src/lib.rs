//! Limits the rate of attempts of each client, in bounded memory.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

use nonpoison::Mutex;

/// The maximum number of clients with an allowance of their own. Further ones share a single allowance.
const MAX_CLIENTS: usize = 16_384;

/// An average rate, and the number of attempts that may be made at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rate {
    pub per_second: u32,
    pub burst: u32,
}

impl Rate {
    /// The rate of sign-in attempts of one address, at a namenode and at each gateway.
    pub const SIGN_IN: Self = Self { per_second: 20, burst: 200 };
}

/// A token bucket for each client.
#[derive(Debug)]
pub struct RateLimiter<K> {
    per_second: u32,
    /// The time in which one attempt is earned.
    interval: Duration,
    /// The time in which an empty bucket fills.
    capacity: Duration,
    buckets: Mutex<Buckets<K>>,
}

#[derive(Debug)]
struct Buckets<K> {
    /// The time at which each bucket is full again. `None` is the shared one.
    full_at: HashMap<Option<K>, Instant>,
    last_sweep: Option<Instant>,
}

impl<K: Eq + Hash> RateLimiter<K> {
    /// Creates a limiter. The rate must not be zero.
    pub fn new(rate: Rate) -> Self {
        let interval = Duration::from_secs(1) / rate.per_second;
        let buckets = Mutex::new(Buckets { full_at: HashMap::new(), last_sweep: None });
        Self { per_second: rate.per_second, interval, capacity: interval * rate.burst, buckets }
    }

    /// Counts an attempt of a client. Returns `false`, and counts nothing, if it exceeds the rate.
    pub fn admit(&self, client: K, now: Instant) -> bool {
        self.update(client, now, |full_at| {
            let is_admitted = *full_at + self.interval <= now + self.capacity;
            if is_admitted {
                *full_at += self.interval;
            }
            is_admitted
        })
    }

    /// Returns an attempt that [`Self::admit`] has counted.
    pub fn refund(&self, client: K, now: Instant) {
        self.update(client, now, |full_at| *full_at = full_at.checked_sub(self.interval).unwrap_or(now));
    }

    /// Counts any number of units, even beyond the rate. Returns the time after which the client has earned all that it has used.
    pub fn charge(&self, client: K, units: f64, now: Instant) -> Duration {
        self.update(client, now, |full_at| {
            *full_at += Duration::from_secs_f64(units / f64::from(self.per_second));
            full_at.saturating_duration_since(now + self.capacity)
        })
    }

    /// Calls `change` with the time at which the bucket of a client is full again, which is at least `now`.
    fn update<T>(&self, client: K, now: Instant, change: impl FnOnce(&mut Instant) -> T) -> T {
        let mut buckets = self.buckets.lock();
        if buckets.last_sweep.is_none_or(|last| now.duration_since(last) >= Duration::from_secs(1)) {
            buckets.full_at.retain(|_, full_at| *full_at > now);
            buckets.last_sweep = Some(now);
        }
        let client = Some(client);
        let has_bucket = buckets.full_at.len() < MAX_CLIENTS || buckets.full_at.contains_key(&client);
        let full_at = buckets.full_at.entry(client.filter(|_| has_bucket)).or_insert(now);
        *full_at = now.max(*full_at);
        change(full_at)
    }
}

/// Returns the client that an address counts as: the address itself, or with IPv6 its /64 network, which one host may own.
pub fn client_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: Rate = Rate { per_second: 10, burst: 3 };

    fn admitted(limiter: &RateLimiter<usize>, client: usize, now: Instant) -> usize {
        (0..100).filter(|_| limiter.admit(client, now)).count()
    }

    #[test]
    fn burst_is_admitted_and_refills_at_the_rate() {
        let limiter = RateLimiter::new(RATE);
        let start = Instant::now();
        assert_eq!(admitted(&limiter, 1, start), 3);
        assert_eq!(admitted(&limiter, 2, start), 3, "clients are independent");
        assert_eq!(admitted(&limiter, 1, start + Duration::from_millis(200)), 2);
        assert_eq!(admitted(&limiter, 1, start + Duration::from_secs(60)), 3);
    }

    #[test]
    fn charge_beyond_the_burst_is_a_debt() {
        let limiter = RateLimiter::new(RATE);
        let start = Instant::now();
        assert_eq!(limiter.charge(1, 2.5, start), Duration::ZERO);
        assert_eq!(limiter.charge(1, 20.0, start), Duration::from_millis(1950));
        assert_eq!(limiter.charge(1, 0.0, start + Duration::from_secs(1)), Duration::from_millis(950));
        assert_eq!(admitted(&limiter, 1, start + Duration::from_secs(1)), 0);
    }

    #[test]
    fn refund_never_exceeds_the_burst() {
        let limiter = RateLimiter::new(RATE);
        let start = Instant::now();
        limiter.refund(1, start);
        assert_eq!(admitted(&limiter, 1, start), 3);
        limiter.refund(1, start);
        assert_eq!(admitted(&limiter, 1, start), 1);
    }

    #[test]
    fn clients_beyond_the_limit_share_one_allowance() {
        let limiter = RateLimiter::new(RATE);
        let start = Instant::now();
        let count = (0..2 * MAX_CLIENTS).filter(|client| limiter.admit(*client, start)).count();
        assert_eq!(count, MAX_CLIENTS + 3);
        assert_eq!(admitted(&limiter, 0, start), 2, "a known client keeps its allowance");
        assert_eq!(admitted(&limiter, usize::MAX, start + Duration::from_secs(1)), 3);
        assert_eq!(limiter.buckets.lock().full_at.len(), 1);
    }

    #[test]
    fn ipv6_network_is_one_client() {
        let client = |text: &str| client_of(text.parse().expect("the address is valid"));
        assert_eq!(client("2001:db8::1"), client("2001:db8::ffff:2"));
        assert_ne!(client("2001:db8::1"), client("2001:db8:0:1::1"));
        assert_eq!(client("::ffff:10.0.0.1"), client("10.0.0.1"));
    }
}
