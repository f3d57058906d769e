//! Throttles a balance on a datanode while client requests there are much slower than usual.
//!
//! 1. The share of the bandwidth never falls below [`MIN_SHARE`], so a balance finishes under any client load.
//! 2. The share is halved for each sample with slow requests, and grows by a tenth of the bandwidth for every other
//!    sample.
//! 3. The baseline latency falls within seconds but rises only over minutes. A slowdown caused by the balance thus
//!    keeps being detected, while a permanently slower disk eventually becomes the baseline.

use std::time::Duration;

/// The full bandwidth, in thousandths.
pub const FULL_SHARE: u32 = 1000;
/// The minimum share, in thousandths (invariant 1).
pub const MIN_SHARE: u32 = 100;
const SHARE_STEP: u32 = 100;
/// The multiple of the baseline latency above which requests count as slow.
const SLOWDOWN_FACTOR: u32 = 3;
/// The minimum excess latency that counts as slow. Less is within the normal jitter of disks, and users do not notice
/// it.
const MIN_SLOWDOWN: Duration = Duration::from_millis(15);
/// The minimum number of requests for a meaningful sample.
const MIN_REQUESTS: u64 = 4;
/// The baseline moves toward a faster sample by the difference divided by this.
const DECAY_DIVISOR: u32 = 8;
/// The baseline moves toward a slower sample by the difference divided by this.
const RISE_DIVISOR: u32 = 256;

/// The number and total duration of client requests since the previous sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ClientLoad {
    pub requests: u64,
    pub took: Duration,
}

impl ClientLoad {
    fn mean(self) -> Option<Duration> {
        (self.requests >= MIN_REQUESTS).then(|| {
            let nanos = self.took.as_nanos() / u128::from(self.requests);
            Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientIoKind {
    Reads,
    Writes,
}

impl ClientIoKind {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Reads => "reads",
            Self::Writes => "writes",
        }
    }
}

/// The observation that caused a balance to be throttled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ThrottleReason {
    pub kind: ClientIoKind,
    pub latency: Duration,
    pub baseline: Duration,
}

/// The balance throttle of one datanode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BalanceThrottle {
    reads: Option<Duration>,
    writes: Option<Duration>,
    share: u32,
    /// The most recent observation that reduced the share.
    reason: Option<ThrottleReason>,
}

impl Default for BalanceThrottle {
    fn default() -> Self {
        Self { reads: None, writes: None, share: FULL_SHARE, reason: None }
    }
}

impl BalanceThrottle {
    /// Updates the share with the client requests since the previous sample.
    pub fn observe(&mut self, reads: ClientLoad, writes: ClientLoad) {
        let reads = detect_slowdown(ClientIoKind::Reads, &mut self.reads, reads);
        let writes = detect_slowdown(ClientIoKind::Writes, &mut self.writes, writes);
        // Multiplicative decrease and additive increase (invariants 1 and 2).
        match reads.or(writes) {
            Some(reason) => (self.share, self.reason) = ((self.share / 2).max(MIN_SHARE), Some(reason)),
            None => self.share = (self.share + SHARE_STEP).min(FULL_SHARE),
        }
    }

    /// Returns the share of the bandwidth that the balance may use, in thousandths.
    pub const fn share(&self) -> u32 {
        self.share
    }

    /// Returns the latest reason for throttling, or `None` at the full share.
    pub fn reason(&self) -> Option<ThrottleReason> {
        self.reason.filter(|_| self.share < FULL_SHARE)
    }
}

/// Compares a sample with the baseline latency, and updates the baseline.
fn detect_slowdown(
    kind: ClientIoKind,
    baseline_slot: &mut Option<Duration>,
    load: ClientLoad,
) -> Option<ThrottleReason> {
    let latency = load.mean()?;
    let baseline = *baseline_slot.get_or_insert(latency);
    // The baseline rises slowly and falls quickly (invariant 3).
    *baseline_slot = Some(match latency.checked_sub(baseline) {
        Some(excess) => baseline + excess / RISE_DIVISOR,
        None => baseline - (baseline - latency) / DECAY_DIVISOR,
    });
    (latency > baseline.saturating_mul(SLOWDOWN_FACTOR) && latency > baseline + MIN_SLOWDOWN)
        .then_some(ThrottleReason { kind, latency, baseline })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const IDLE: ClientLoad = ClientLoad { requests: 0, took: Duration::ZERO };

    fn load_with_latency(millis: u64) -> ClientLoad {
        ClientLoad { requests: 10, took: Duration::from_millis(10 * millis) }
    }

    /// Checks invariants 1 and 2.
    #[test]
    fn share_shrinks_under_slow_requests_and_recovers() {
        let mut throttle = BalanceThrottle::default();
        throttle.observe(load_with_latency(5), IDLE);
        assert_eq!((throttle.share(), throttle.reason()), (FULL_SHARE, None));
        let shares = [(); 5].map(|()| {
            throttle.observe(load_with_latency(40), IDLE);
            throttle.share()
        });
        assert_eq!(shares, [500, 250, 125, 100, 100]);
        let reason = throttle.reason().expect("the node is throttled");
        assert_eq!((reason.kind, reason.latency), (ClientIoKind::Reads, Duration::from_millis(40)));
        assert!(reason.baseline < Duration::from_millis(6), "{reason:?}");
        throttle.observe(load_with_latency(5), IDLE);
        assert_eq!((throttle.share(), throttle.reason()), (200, Some(reason)), "the last reason is kept");
        (0..8).for_each(|_| throttle.observe(IDLE, IDLE));
        assert_eq!((throttle.share(), throttle.reason()), (FULL_SHARE, None), "an idle datanode is not throttled");
    }

    #[test]
    fn small_samples_and_small_slowdowns_do_not_throttle() {
        let mut throttle = BalanceThrottle::default();
        throttle.observe(load_with_latency(1), load_with_latency(1));
        throttle.observe(load_with_latency(14), load_with_latency(14));
        throttle.observe(ClientLoad { requests: MIN_REQUESTS - 1, took: Duration::from_secs(9) }, IDLE);
        assert_eq!(throttle.share(), FULL_SHARE);
        throttle.observe(IDLE, load_with_latency(40));
        assert_eq!(throttle.reason().map(|reason| reason.kind), Some(ClientIoKind::Writes));
    }

    /// Checks invariant 3.
    #[test]
    fn permanently_slower_disk_becomes_the_baseline() {
        let mut throttle = BalanceThrottle::default();
        throttle.observe(load_with_latency(5), IDLE);
        let run_minutes = |throttle: &mut BalanceThrottle, minutes: u32| {
            (0..60 * minutes).for_each(|_| throttle.observe(load_with_latency(40), IDLE))
        };
        run_minutes(&mut throttle, 1);
        assert_eq!(throttle.share(), MIN_SHARE, "the balance itself may cause the slowdown");
        run_minutes(&mut throttle, 10);
        assert_eq!(throttle.share(), FULL_SHARE);
        (0..30).for_each(|_| throttle.observe(load_with_latency(5), IDLE));
        throttle.observe(load_with_latency(40), IDLE);
        assert_eq!(throttle.share(), FULL_SHARE / 2, "the baseline falls quickly");
    }

    proptest! {
        /// Checks invariants 1 and 2 for arbitrary samples.
        #[test]
        fn share_stays_within_bounds(samples in prop::collection::vec(any::<(u64, u64, u64, u64)>(), 0..200)) {
            let mut throttle = BalanceThrottle::default();
            for (requests, read_nanos, writes, write_nanos) in samples {
                let old_share = throttle.share();
                let load = |requests, nanos| ClientLoad { requests, took: Duration::from_nanos(nanos) };
                throttle.observe(load(requests, read_nanos), load(writes, write_nanos));
                prop_assert!((MIN_SHARE..=FULL_SHARE).contains(&throttle.share()));
                let halved_share = (old_share / 2).max(MIN_SHARE);
                let grown_share = (old_share + SHARE_STEP).min(FULL_SHARE);
                prop_assert!(throttle.share() == halved_share || throttle.share() == grown_share, "{} after {}", throttle.share(), old_share);
                prop_assert_eq!(throttle.reason().is_none(), throttle.share() == FULL_SHARE);
            }
        }
    }
}
