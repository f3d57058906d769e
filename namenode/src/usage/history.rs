//! The load of the last hour, for the charts of the web page.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use proto::v1;
use types::NodeId;

/// The time of one point. It spans many heartbeats, so that the number of them in a point hardly matters.
pub(crate) const INTERVAL: Duration = Duration::from_secs(30);
const MAX_INTERVALS: usize = 120;
/// The least time by which the counts of the current interval are divided.
const MIN_ELAPSED: Duration = Duration::from_secs(5);
/// Latencies are counted in two classes for each power of two of microseconds, up to 16 seconds.
const CLASSES: usize = 48;

/// A histogram of latencies.
#[derive(Debug, Clone)]
pub(super) struct LatencyCounts([u32; CLASSES]);

impl Default for LatencyCounts {
    fn default() -> Self {
        Self([0; CLASSES])
    }
}

impl LatencyCounts {
    pub(super) fn add(&mut self, latency: Duration) {
        let square = latency.as_micros().max(1).saturating_pow(2);
        self.0[(square.ilog2() as usize).min(CLASSES - 1)] += 1;
    }

    /// Returns the middle of the class that contains a quantile, in microseconds, or 0 if there are no latencies.
    fn quantile(&self, quantile: f64) -> u64 {
        let total: f64 = self.0.into_iter().map(f64::from).sum();
        let mut below = 0.0;
        let class = self.0.into_iter().position(|count| {
            below += f64::from(count);
            below > 0.0 && below >= total * quantile
        });
        class.map_or(0, |class| ((class as f64 + 0.5) / 2.0).exp2() as u64)
    }
}

#[derive(Debug, Default)]
struct IntervalCounts {
    requests: u64,
    latencies: LatencyCounts,
    /// The bytes that datanodes have sent and received.
    traffic: [u64; 2],
}

#[derive(Debug)]
pub(crate) struct LoadHistory {
    /// The last one is the current interval.
    intervals: VecDeque<IntervalCounts>,
    interval_start: Instant,
    /// The process and the counters in the last heartbeat of each datanode.
    datanodes: BTreeMap<NodeId, (u64, [u64; 2])>,
}

impl LoadHistory {
    pub(super) fn new(now: Instant) -> Self {
        Self { intervals: [IntervalCounts::default()].into(), interval_start: now, datanodes: BTreeMap::new() }
    }

    fn current(&mut self, now: Instant) -> &mut IntervalCounts {
        while now.duration_since(self.interval_start) >= INTERVAL {
            self.interval_start += INTERVAL;
            if self.intervals.len() == MAX_INTERVALS {
                self.intervals.pop_front();
            }
            self.intervals.push_back(IntervalCounts::default());
        }
        self.intervals.back_mut().expect("there is always a current interval")
    }

    pub(super) fn record_requests(&mut self, requests: u64, latencies: &LatencyCounts, now: Instant) {
        let current = self.current(now);
        current.requests += requests;
        current.latencies.0.iter_mut().zip(latencies.0).for_each(|(sum, count)| *sum = sum.saturating_add(count));
    }

    /// Records the bytes that a process of a registered datanode has sent and received since its start.
    pub(crate) fn record_traffic(&mut self, node: NodeId, instance: u64, totals: [u64; 2], now: Instant) {
        let previous = self.datanodes.insert(node, (instance, totals)).filter(|(other, _)| *other == instance);
        let Some((_, before)) = previous else { return };
        for (direction, sum) in self.current(now).traffic.iter_mut().enumerate() {
            *sum = sum.saturating_add(totals[direction].saturating_sub(before[direction]));
        }
    }

    /// Returns all intervals, the current one last.
    pub(crate) fn intervals(&mut self, now: Instant) -> Vec<v1::LoadInterval> {
        self.current(now);
        let elapsed = now.duration_since(self.interval_start).max(MIN_ELAPSED);
        let lengths = std::iter::repeat_n(INTERVAL, self.intervals.len() - 1).chain([elapsed]);
        let describe = |(counts, length): (&IntervalCounts, Duration)| v1::LoadInterval {
            requests: counts.requests as f64 / length.as_secs_f64(),
            median_micros: counts.latencies.quantile(0.5),
            p99_micros: counts.latencies.quantile(0.99),
            sent_bytes: counts.traffic[0] as f64 / length.as_secs_f64(),
            received_bytes: counts.traffic[1] as f64 / length.as_secs_f64(),
        };
        self.intervals.iter().zip(lengths).map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_within_a_fifth() {
        let mut latencies = LatencyCounts::default();
        assert_eq!(latencies.quantile(0.5), 0);
        (1..=1000).for_each(|millis| latencies.add(Duration::from_millis(millis)));
        [Duration::ZERO, Duration::MAX].into_iter().for_each(|latency| latencies.add(latency));
        for (quantile, expected) in [(0.5, 500_000), (0.99, 990_000)] {
            assert!(latencies.quantile(quantile).abs_diff(expected) < expected / 5, "{quantile}");
        }
    }

    #[test]
    fn history_covers_an_hour_without_gaps() {
        let start = Instant::now();
        let mut history = LoadHistory::new(start);
        history.record_requests(60, &LatencyCounts::default(), start);
        for (instance, sent) in [(1, 1000), (1, 1300), (2, 50), (2, 350)] {
            history.record_traffic(NodeId::new(1), instance, [sent, 0], start);
        }
        let now = start + INTERVAL * 2 + Duration::from_secs(10);
        history.record_requests(10, &LatencyCounts::default(), now);
        let rates = history.intervals(now).into_iter().map(|interval| (interval.requests, interval.sent_bytes));
        assert_eq!(Vec::from_iter(rates), [(2.0, 20.0), (0.0, 0.0), (1.0, 0.0)]);
        let later = history.intervals(start + Duration::from_secs(3600));
        assert_eq!((later.len(), later[0].requests), (MAX_INTERVALS, 0.0));
    }
}
