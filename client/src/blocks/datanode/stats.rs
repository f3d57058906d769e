//! Tracks the recent latency, failures and load of each datanode. The caller supplies the time, as a duration since the
//! client started.
//!
//! The statistics decay. A datanode that gets no reads is unknown again after a minute or two, so it is retried.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

/// The maximum number of datanodes that are tracked.
const MAX_TRACKED_NODES: usize = 256;
/// The time for which a datanode is tried last after one failure. Each further failure doubles it.
const INITIAL_SUSPECT_TIME: Duration = Duration::from_secs(15);
const MAX_SUSPECT_TIME: Duration = Duration::from_secs(120);
/// The multiple of the wait for which an overtaken datanode counts as slow. Its median would not show that it is down.
const LATE_PENALTY_FACTOR: u32 = 20;
/// The idle time after which the statistics of a datanode lose half their weight.
const HALF_LIFE: Duration = Duration::from_secs(20);
/// The minimum number of samples for a meaningful 99th percentile.
const MIN_SAMPLES: u32 = 20;
/// The number of samples at which all counts are halved, so that new samples outweigh old ones.
const MAX_SAMPLES: u32 = 512;

/// The delay before a hedged read, as a multiple of the 99th percentile of the latency.
const HEDGE_P99_FACTOR: u32 = 3;
const MIN_HEDGE_DELAY: Duration = Duration::from_millis(5);
const MAX_HEDGE_DELAY: Duration = Duration::from_secs(1);
/// The delay before a hedged read while there are too few samples.
const DEFAULT_HEDGE_DELAY: Duration = Duration::from_millis(500);
/// The number of reads that earn one hedged read. If all datanodes are slow, more hedging would only add load.
const READS_PER_HEDGE: u32 = 16;
/// The maximum number of hedged reads in a burst.
const HEDGE_BURST: u32 = 8;

/// The size class of a read. Long reads take longer to deliver their first bytes, so each class has its own histogram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadSizeClass {
    Short,
    Long,
}

impl ReadSizeClass {
    const MIN_LONG_BYTES: u64 = 64 << 10;

    pub(crate) const fn from_length(length: u64) -> Self {
        if length < Self::MIN_LONG_BYTES { Self::Short } else { Self::Long }
    }
}

/// A histogram of latencies whose bucket bounds grow by a factor of √2.
#[derive(Debug, Clone)]
struct ReadLatencyHistogram {
    counts: [u32; BUCKETS],
    total: u32,
}

/// The number of buckets, which cover 32 µs to more than a minute.
const BUCKETS: usize = 44;
const FIRST_BUCKET_MICROS: u64 = 32;

impl Default for ReadLatencyHistogram {
    fn default() -> Self {
        Self { counts: [0; BUCKETS], total: 0 }
    }
}

impl ReadLatencyHistogram {
    fn bucket(latency: Duration) -> usize {
        // The cap of a million seconds still falls into the last bucket.
        let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX).min(1_000_000_000_000);
        let power = (micros / FIRST_BUCKET_MICROS).max(1).ilog2();
        let lower_bound = FIRST_BUCKET_MICROS << power;
        let is_upper_half = u128::from(micros).pow(2) >= 2 * u128::from(lower_bound).pow(2);
        (2 * power as usize + usize::from(is_upper_half)).min(BUCKETS - 1)
    }

    /// Returns the upper bound of a bucket.
    fn upper_bound(bucket: usize) -> Duration {
        let next = bucket + 1;
        let base_micros = FIRST_BUCKET_MICROS << (next / 2);
        Duration::from_micros(if next.is_multiple_of(2) { base_micros } else { base_micros * 14_143 / 10_000 })
    }

    fn add(&mut self, latency: Duration) {
        if self.total >= MAX_SAMPLES {
            self.halve(1);
        }
        self.counts[Self::bucket(latency)] += 1;
        self.total += 1;
    }

    fn halve(&mut self, halvings: u32) {
        self.counts.iter_mut().for_each(|count| *count = count.checked_shr(halvings).unwrap_or(0));
        self.total = self.counts.iter().sum();
    }

    /// Returns an upper bound of the given percentile, or `None` without samples.
    fn quantile(&self, percent: u32) -> Option<Duration> {
        let rank = (self.total * percent).div_ceil(100).max(1);
        let mut cumulative = 0;
        let bucket = self.counts.iter().position(|count| {
            cumulative += count;
            cumulative >= rank
        })?;
        Some(Self::upper_bound(bucket))
    }
}

#[derive(Debug, Default)]
struct DatanodeReadStats {
    short: ReadLatencyHistogram,
    long: ReadLatencyHistogram,
    /// The number of reads in flight.
    reads_in_flight: u32,
    /// The number of failures since the last success.
    failures: u32,
    suspect_until: Duration,
    /// The wait after which it was last overtaken. It applies until `late_until` or the next reply.
    late: Duration,
    late_until: Duration,
    updated_at: Duration,
}

impl DatanodeReadStats {
    fn latencies(&mut self, class: ReadSizeClass) -> &mut ReadLatencyHistogram {
        match class {
            ReadSizeClass::Short => &mut self.short,
            ReadSizeClass::Long => &mut self.long,
        }
    }

    /// Halves the statistics once for each half-life since the last update.
    fn decay(&mut self, now: Duration) {
        let halvings = (now.saturating_sub(self.updated_at).as_millis() / HALF_LIFE.as_millis()).min(32) as u32;
        if halvings > 0 {
            self.short.halve(halvings);
            self.long.halve(halvings);
            self.failures = self.failures.checked_shr(halvings).unwrap_or(0);
            self.updated_at += HALF_LIFE * halvings;
        }
    }
}

/// The statistics of the datanodes that this client has used, and its budget of hedged reads.
#[derive(Debug)]
pub(crate) struct DatanodeStatsTracker {
    nodes: BTreeMap<SocketAddr, DatanodeReadStats>,
    /// The hedging budget. Each read adds one, and a hedged read costs [`READS_PER_HEDGE`].
    hedge_budget: u32,
}

impl Default for DatanodeStatsTracker {
    fn default() -> Self {
        Self { nodes: BTreeMap::new(), hedge_budget: HEDGE_BURST * READS_PER_HEDGE }
    }
}

/// The expected behavior of a datanode for the next read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DatanodeEstimate {
    /// Whether it has failed recently.
    pub(crate) suspect: bool,
    /// Whether a hedged read overtook it recently, with no reply from it since.
    pub(crate) late: bool,
    /// The expected latency, including the reads in flight. An unknown datanode counts as fast, or it would never be
    /// measured.
    pub(crate) wait: Duration,
}

impl DatanodeStatsTracker {
    fn stats(&mut self, node: SocketAddr, now: Duration) -> &mut DatanodeReadStats {
        if self.nodes.len() >= MAX_TRACKED_NODES && !self.nodes.contains_key(&node) {
            let idle_nodes = self.nodes.iter().filter(|(_, stats)| stats.reads_in_flight == 0);
            if let Some(oldest) = idle_nodes.min_by_key(|(_, stats)| stats.updated_at).map(|(node, _)| *node) {
                self.nodes.remove(&oldest);
            }
        }
        let stats = self
            .nodes
            .entry(node)
            .or_insert_with(|| DatanodeReadStats { updated_at: now, ..DatanodeReadStats::default() });
        stats.decay(now);
        stats
    }

    /// Records the start of a read.
    pub(crate) fn record_start(&mut self, node: SocketAddr, now: Duration) {
        self.stats(node, now).reads_in_flight += 1;
        self.hedge_budget = (self.hedge_budget + 1).min(HEDGE_BURST * READS_PER_HEDGE);
    }

    /// Records the end of a read, successful or not.
    pub(crate) fn record_end(&mut self, node: SocketAddr) {
        if let Some(stats) = self.nodes.get_mut(&node) {
            stats.reads_in_flight = stats.reads_in_flight.saturating_sub(1);
        }
    }

    /// Records the latency of the first bytes of a read, and clears the failures of the datanode.
    pub(crate) fn record_reply(&mut self, node: SocketAddr, class: ReadSizeClass, latency: Duration, now: Duration) {
        let stats = self.stats(node, now);
        stats.latencies(class).add(latency);
        stats.updated_at = now;
        stats.failures = 0;
        stats.suspect_until = Duration::ZERO;
        stats.late_until = Duration::ZERO;
    }

    /// Records that a read was abandoned after waiting for `elapsed`, because a hedged read was faster.
    pub(crate) fn record_overtaken(
        &mut self,
        node: SocketAddr,
        class: ReadSizeClass,
        elapsed: Duration,
        now: Duration,
    ) {
        let stats = self.stats(node, now);
        stats.latencies(class).add(elapsed);
        stats.late = elapsed;
        stats.late_until = now + elapsed * LATE_PENALTY_FACTOR;
        stats.updated_at = now;
    }

    pub(crate) fn record_failure(&mut self, node: SocketAddr, now: Duration) {
        let stats = self.stats(node, now);
        let suspect_time = INITIAL_SUSPECT_TIME.saturating_mul(1 << stats.failures.min(8)).min(MAX_SUSPECT_TIME);
        stats.failures = stats.failures.saturating_add(1);
        stats.suspect_until = now + suspect_time;
        stats.updated_at = now;
    }

    pub(crate) fn is_suspect(&self, node: SocketAddr, now: Duration) -> bool {
        self.nodes.get(&node).is_some_and(|stats| now < stats.suspect_until)
    }

    pub(crate) fn estimate(&mut self, node: SocketAddr, class: ReadSizeClass, now: Duration) -> DatanodeEstimate {
        let suspect = self.is_suspect(node, now);
        let Some(stats) = self.nodes.get_mut(&node) else {
            return DatanodeEstimate { suspect, late: false, wait: Duration::ZERO };
        };
        stats.decay(now);
        let reads_in_flight = stats.reads_in_flight;
        let wait = match stats.latencies(class).quantile(50) {
            Some(median) => median.saturating_mul(reads_in_flight + 1),
            None => Duration::from_micros(FIRST_BUCKET_MICROS).saturating_mul(reads_in_flight),
        };
        let late = now < stats.late_until;
        DatanodeEstimate { suspect, late, wait: if late { wait.max(stats.late) } else { wait } }
    }

    /// Returns the delay before a hedged read, based on the lowest 99th percentile among `nodes`.
    pub(crate) fn hedge_after(&self, nodes: impl Iterator<Item = SocketAddr>, class: ReadSizeClass) -> Duration {
        let p99_latencies = nodes.filter_map(|node| {
            let stats = self.nodes.get(&node)?;
            let latencies = match class {
                ReadSizeClass::Short => &stats.short,
                ReadSizeClass::Long => &stats.long,
            };
            latencies.quantile(99).filter(|_| latencies.total >= MIN_SAMPLES)
        });
        let delay = p99_latencies.min().map(|p99| p99.saturating_mul(HEDGE_P99_FACTOR));
        delay.unwrap_or(DEFAULT_HEDGE_DELAY).clamp(MIN_HEDGE_DELAY, MAX_HEDGE_DELAY)
    }

    /// Takes one hedged read from the budget. Returns `false` if the budget is exhausted.
    pub(crate) fn may_hedge(&mut self) -> bool {
        let remaining = self.hedge_budget.checked_sub(READS_PER_HEDGE);
        self.hedge_budget = remaining.unwrap_or(self.hedge_budget);
        remaining.is_some()
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn node(port: u16) -> SocketAddr {
        SocketAddr::from((Ipv4Addr::LOCALHOST, port))
    }

    fn now(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn overtaken_datanode_is_slow_until_penalty_ends() {
        let mut tracker = DatanodeStatsTracker::default();
        (0..100).for_each(|_| tracker.record_reply(node(1), ReadSizeClass::Long, MS, now(0)));
        tracker.record_overtaken(node(1), ReadSizeClass::Long, 500 * MS, now(1));
        assert_eq!(tracker.estimate(node(1), ReadSizeClass::Long, now(2)).wait, 500 * MS);
        assert!(tracker.estimate(node(1), ReadSizeClass::Long, now(12)).wait < 2 * MS);
    }

    #[test]
    fn bucket_bound_exceeds_latency_by_at_most_half() {
        for micros in [33, 45, 46, 64, 90, 91, 1000, 1448, 50_000, 3_000_000] {
            let latency = Duration::from_micros(micros);
            let upper_bound = ReadLatencyHistogram::upper_bound(ReadLatencyHistogram::bucket(latency));
            assert!(
                latency <= upper_bound && upper_bound <= latency * 3 / 2 + Duration::from_micros(32),
                "{micros}: {upper_bound:?}"
            );
        }
        assert_eq!(ReadLatencyHistogram::bucket(Duration::ZERO), 0);
        assert_eq!(ReadLatencyHistogram::bucket(Duration::MAX), BUCKETS - 1);
    }

    #[test]
    fn hedge_delay_is_three_times_best_p99() {
        let mut tracker = DatanodeStatsTracker::default();
        let both_nodes = || [node(1), node(2)].into_iter();
        assert_eq!(tracker.hedge_after(both_nodes(), ReadSizeClass::Short), DEFAULT_HEDGE_DELAY);
        for _ in 0..MIN_SAMPLES {
            tracker.record_reply(node(1), ReadSizeClass::Short, 10 * MS, now(1));
            tracker.record_reply(node(2), ReadSizeClass::Short, 200 * MS, now(1));
        }
        let delay = tracker.hedge_after(both_nodes(), ReadSizeClass::Short);
        assert!((30 * MS..45 * MS).contains(&delay), "{delay:?}");
        assert_eq!(
            tracker.hedge_after(both_nodes(), ReadSizeClass::Long),
            DEFAULT_HEDGE_DELAY,
            "each size class must have its own histogram"
        );
        assert_eq!(
            tracker.hedge_after([node(2)].into_iter(), ReadSizeClass::Short),
            3 * ReadLatencyHistogram::upper_bound(ReadLatencyHistogram::bucket(200 * MS))
        );
        // Two slow samples are enough to raise the 99th percentile.
        for _ in 0..2 {
            tracker.record_reply(node(1), ReadSizeClass::Short, 900 * MS, now(1));
        }
        let raised_delay = tracker.hedge_after([node(1)].into_iter(), ReadSizeClass::Short);
        assert_eq!(raised_delay, MAX_HEDGE_DELAY);
    }

    #[test]
    fn idle_statistics_decay_to_unknown() {
        let mut tracker = DatanodeStatsTracker::default();
        for _ in 0..8 {
            tracker.record_reply(node(1), ReadSizeClass::Short, 100 * MS, now(1));
        }
        assert!(tracker.estimate(node(1), ReadSizeClass::Short, now(1)).wait >= 100 * MS);
        assert_eq!(tracker.estimate(node(1), ReadSizeClass::Short, now(200)).wait, Duration::ZERO);
        // New samples outweigh old ones.
        for _ in 0..2 * MAX_SAMPLES {
            tracker.record_reply(node(1), ReadSizeClass::Short, MS, now(200));
        }
        assert!(tracker.estimate(node(1), ReadSizeClass::Short, now(200)).wait < 2 * MS);
    }

    #[test]
    fn suspect_time_doubles_and_reply_clears_it() {
        let mut tracker = DatanodeStatsTracker::default();
        tracker.record_failure(node(1), now(1));
        assert!(tracker.is_suspect(node(1), now(15)) && !tracker.is_suspect(node(1), now(16)));
        tracker.record_failure(node(1), now(16));
        assert!(tracker.is_suspect(node(1), now(45)) && !tracker.is_suspect(node(1), now(46)));
        for _ in 0..50 {
            tracker.record_failure(node(1), now(46));
        }
        assert!(tracker.is_suspect(node(1), now(165)) && !tracker.is_suspect(node(1), now(166)));
        tracker.record_reply(node(1), ReadSizeClass::Long, MS, now(47));
        assert!(!tracker.is_suspect(node(1), now(47)));
    }

    #[test]
    fn reads_in_flight_raise_the_estimate() {
        let mut tracker = DatanodeStatsTracker::default();
        tracker.record_reply(node(1), ReadSizeClass::Short, MS, now(1));
        let idle_latency = tracker.estimate(node(1), ReadSizeClass::Short, now(1)).wait;
        tracker.record_start(node(1), now(1));
        tracker.record_start(node(1), now(1));
        assert_eq!(tracker.estimate(node(1), ReadSizeClass::Short, now(1)).wait, idle_latency * 3);
        tracker.record_end(node(1));
        tracker.record_end(node(1));
        tracker.record_end(node(1));
        assert_eq!(tracker.estimate(node(1), ReadSizeClass::Short, now(1)).wait, idle_latency);
    }

    #[test]
    fn hedging_is_limited_by_budget() {
        let mut tracker = DatanodeStatsTracker::default();
        let drain_budget = |tracker: &mut DatanodeStatsTracker| (0..1000).take_while(|_| tracker.may_hedge()).count();
        assert_eq!(drain_budget(&mut tracker), HEDGE_BURST as usize);
        for _ in 0..2 * READS_PER_HEDGE {
            tracker.record_start(node(1), now(1));
        }
        assert_eq!(drain_budget(&mut tracker), 2);
    }

    #[test]
    fn tracked_datanodes_are_bounded() {
        let mut tracker = DatanodeStatsTracker::default();
        tracker.record_start(node(1), now(0));
        for port in 2..1000 {
            tracker.record_failure(node(port), now(u64::from(port)));
        }
        assert!(tracker.nodes.len() <= MAX_TRACKED_NODES);
        assert!(tracker.nodes.contains_key(&node(1)), "a datanode with reads in flight must not be evicted");
    }
}
