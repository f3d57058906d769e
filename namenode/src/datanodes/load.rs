//! Derives the client load of a datanode from the cumulative counters in its heartbeats.

use std::time::{Duration, Instant};

use namespace::balance::foreground::{BalanceThrottle, ClientLoad};
use proto::v1;

/// The minimum time between samples. Heartbeats arrive more often when they carry results of orders.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The client load of one datanode process.
#[derive(Debug, Clone, Default)]
pub(super) struct LoadSampler {
    pub(super) foreground: BalanceThrottle,
    last_sample: Option<(Instant, v1::Served, v1::Served)>,
}

impl LoadSampler {
    /// Samples the cumulative counters, unless the previous sample is younger than [`SAMPLE_INTERVAL`].
    pub(super) fn record(&mut self, now: Instant, reads: v1::Served, writes: v1::Served) {
        if let Some((sampled_at, previous_reads, previous_writes)) = self.last_sample {
            if now.saturating_duration_since(sampled_at) < SAMPLE_INTERVAL {
                return;
            }
            self.foreground.observe(delta(previous_reads, reads), delta(previous_writes, writes));
        }
        self.last_sample = Some((now, reads, writes));
    }
}

/// Returns the load between two samples, or no load if a counter has decreased.
fn delta(previous: v1::Served, current: v1::Served) -> ClientLoad {
    match (current.pieces.checked_sub(previous.pieces), current.micros.checked_sub(previous.micros)) {
        (Some(requests), Some(micros)) => ClientLoad { requests, took: Duration::from_micros(micros) },
        _ => ClientLoad::default(),
    }
}

#[cfg(test)]
mod tests {
    use namespace::balance::foreground::FULL_SHARE;

    use super::*;

    const ZERO: v1::Served = v1::Served { pieces: 0, micros: 0, bytes: 0 };

    /// Returns the counters after `pieces` requests that took `millis` milliseconds each.
    fn counters(pieces: u64, millis: u64) -> v1::Served {
        v1::Served { pieces, micros: pieces * millis * 1000, bytes: 0 }
    }

    #[test]
    fn load_is_sampled_at_most_once_per_interval() {
        let mut load = LoadSampler::default();
        let start = Instant::now();
        let mut record = |millis, reads| {
            load.record(start + Duration::from_millis(millis), reads, ZERO);
            load.foreground.share()
        };
        assert_eq!(record(0, counters(1000, 90)), FULL_SHARE, "the first sample is only a baseline");
        let normal = v1::Served { pieces: 1100, micros: 90_000_000 + 100 * 5000, bytes: 0 };
        assert_eq!(record(1000, normal), FULL_SHARE);
        let slow = v1::Served { pieces: 1110, micros: normal.micros + 10 * 80_000, bytes: 0 };
        assert_eq!(record(1900, slow), FULL_SHARE, "the sample interval has not elapsed");
        assert_eq!(record(2100, slow), FULL_SHARE / 2);
        assert!(record(3100, ZERO) > FULL_SHARE / 2, "decreased counters must be ignored");
        assert_eq!(record(4100, v1::Served { pieces: u64::MAX, micros: u64::MAX, bytes: 0 }), 700, "no overflow");
    }
}
