//! Throttles a balance on a datanode while client requests there are much slower than usual.
//!
//! 1. The share of the bandwidth never falls below [`LEAST`], so a balance finishes under any client load.
//! 2. The share is halved for each sample with slow requests, and grows by a tenth of the bandwidth for every other
//!    sample.
//! 3. The baseline latency falls within seconds but rises only over minutes. A slowdown caused by the balance thus
//!    keeps being detected, while a permanently slower disk eventually becomes the baseline.

use std::time::Duration;

/// The full bandwidth, in thousandths.
pub const WHOLE: u32 = 1000;
/// The minimum share, in thousandths (invariant 1).
pub const LEAST: u32 = 100;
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
pub enum Kind {
    Reads,
    Writes,
}

impl Kind {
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
    pub kind: Kind,
    pub takes: Duration,
    pub usually: Duration,
}

/// The balance throttle of one datanode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Foreground {
    reads: Option<Duration>,
    writes: Option<Duration>,
    share: u32,
    /// The most recent observation that reduced the share.
    why: Option<ThrottleReason>,
}

impl Default for Foreground {
    fn default() -> Self {
        Self { reads: None, writes: None, share: WHOLE, why: None }
    }
}

impl Foreground {
    /// Updates the share with the client requests since the previous sample.
    pub fn look(&mut self, reads: ClientLoad, writes: ClientLoad) {
        let reads = detect_slowdown(Kind::Reads, &mut self.reads, reads);
        let writes = detect_slowdown(Kind::Writes, &mut self.writes, writes);
        // Multiplicative decrease and additive increase (invariants 1 and 2).
        match reads.or(writes) {
            Some(reason) => (self.share, self.why) = ((self.share / 2).max(LEAST), Some(reason)),
            None => self.share = (self.share + SHARE_STEP).min(WHOLE),
        }
    }

    /// Returns the share of the bandwidth that the balance may use, in thousandths.
    pub const fn share(&self) -> u32 {
        self.share
    }

    /// Returns the latest reason for throttling, or `None` at the full share.
    pub fn why(&self) -> Option<ThrottleReason> {
        self.why.filter(|_| self.share < WHOLE)
    }
}

/// Compares a sample with the baseline latency, and updates the baseline.
fn detect_slowdown(kind: Kind, baseline_slot: &mut Option<Duration>, served: ClientLoad) -> Option<ThrottleReason> {
    let takes = served.mean()?;
    let usually = *baseline_slot.get_or_insert(takes);
    // The baseline rises slowly and falls quickly (invariant 3).
    *baseline_slot = Some(match takes.checked_sub(usually) {
        Some(slower) => usually + slower / RISE_DIVISOR,
        None => usually - (usually - takes) / DECAY_DIVISOR,
    });
    (takes > usually.saturating_mul(SLOWDOWN_FACTOR) && takes > usually + MIN_SLOWDOWN).then_some(ThrottleReason {
        kind,
        takes,
        usually,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NONE: ClientLoad = ClientLoad { requests: 0, took: Duration::ZERO };

    fn served(millis: u64) -> ClientLoad {
        ClientLoad { requests: 10, took: Duration::from_millis(10 * millis) }
    }

    /// Checks invariants 1 and 2.
    #[test]
    fn share_shrinks_under_slow_requests_and_recovers() {
        let mut node = Foreground::default();
        node.look(served(5), NONE);
        assert_eq!((node.share(), node.why()), (WHOLE, None));
        let slower = [(); 5].map(|()| {
            node.look(served(40), NONE);
            node.share()
        });
        assert_eq!(slower, [500, 250, 125, 100, 100]);
        let reason = node.why().expect("it is held back");
        assert_eq!((reason.kind, reason.takes), (Kind::Reads, Duration::from_millis(40)));
        assert!(reason.usually < Duration::from_millis(6), "{reason:?}");
        node.look(served(5), NONE);
        assert_eq!((node.share(), node.why()), (200, Some(reason)), "the last reason is kept");
        (0..8).for_each(|_| node.look(NONE, NONE));
        assert_eq!((node.share(), node.why()), (WHOLE, None), "an idle datanode is not throttled");
    }

    #[test]
    fn small_samples_and_small_slowdowns_do_not_throttle() {
        let mut node = Foreground::default();
        node.look(served(1), served(1));
        node.look(served(14), served(14));
        node.look(ClientLoad { requests: MIN_REQUESTS - 1, took: Duration::from_secs(9) }, NONE);
        assert_eq!(node.share(), WHOLE);
        node.look(NONE, served(40));
        assert_eq!(node.why().map(|why| why.kind), Some(Kind::Writes));
    }

    /// Checks invariant 3.
    #[test]
    fn permanently_slower_disk_becomes_the_baseline() {
        let mut node = Foreground::default();
        node.look(served(5), NONE);
        let minutes = |node: &mut Foreground, minutes: u32| (0..60 * minutes).for_each(|_| node.look(served(40), NONE));
        minutes(&mut node, 1);
        assert_eq!(node.share(), LEAST, "that may be the balance itself");
        minutes(&mut node, 10);
        assert_eq!(node.share(), WHOLE);
        (0..30).for_each(|_| node.look(served(5), NONE));
        node.look(served(40), NONE);
        assert_eq!(node.share(), WHOLE / 2, "the baseline falls quickly");
    }

    proptest! {
        /// Checks invariants 1 and 2 for arbitrary samples.
        #[test]
        fn share_stays_within_bounds(samples in prop::collection::vec(any::<(u64, u64, u64, u64)>(), 0..200)) {
            let mut node = Foreground::default();
            for (requests, took, writes, wrote) in samples {
                let before = node.share();
                let of = |requests, nanos| ClientLoad { requests, took: Duration::from_nanos(nanos) };
                node.look(of(requests, took), of(writes, wrote));
                prop_assert!((LEAST..=WHOLE).contains(&node.share()));
                let halved = (before / 2).max(LEAST);
                let grown = (before + SHARE_STEP).min(WHOLE);
                prop_assert!(node.share() == halved || node.share() == grown, "{} after {}", node.share(), before);
                prop_assert_eq!(node.why().is_none(), node.share() == WHOLE);
            }
        }
    }
}
