//! Detects a slow disk among replicas that are written in parallel, where no datanode knows the times of the others.

use std::time::Duration;

use types::StorageId;

use crate::Failed;
use crate::slow_hop::{SlowHopDetector, slow_hop_failure};

/// Compares the store time of the last replica of an operation with the latencies of the others.
///
/// A latency is an upper bound of a store time, so a distant replica with a fast disk does not count as slow.
#[derive(Debug)]
pub struct StragglerDetector {
    slow_hops: SlowHopDetector,
    min_replicas: usize,
    operation_start: Duration,
    /// Each replica, and its latency once it has acknowledged the current operation.
    replicas: Vec<(StorageId, Option<Duration>)>,
}

impl StragglerDetector {
    /// Creates a detector that evicts a replica after it was slow for `evict_after`, if `min_replicas` remain.
    pub fn new(storages: impl Iterator<Item = StorageId>, min_replicas: usize, evict_after: Duration) -> Self {
        Self {
            slow_hops: SlowHopDetector::new(evict_after, None),
            min_replicas,
            operation_start: Duration::ZERO,
            replicas: storages.map(|storage| (storage, None)).collect(),
        }
    }

    /// Records that an operation was sent to all replicas.
    pub fn start_operation(&mut self, now: Duration) {
        self.operation_start = now;
        self.replicas.iter_mut().for_each(|(_, latency)| *latency = None);
    }

    /// Records that the replica at `index` has acknowledged the operation.
    pub fn record_ack(&mut self, now: Duration, index: usize) {
        self.replicas[index].1 = Some(now.saturating_sub(self.operation_start));
    }

    /// Records the store time that the replica at `index` has reported. Returns a failure if it must be evicted.
    pub fn record_report(&mut self, now: Duration, index: usize, store_time: Duration) -> Option<Failed> {
        if self.replicas.len() <= self.min_replicas {
            return None;
        }
        let reporter = self.replicas[index].0;
        let times = self
            .replicas
            .iter()
            .map(|(storage, latency)| if *storage == reporter { Some(store_time) } else { *latency });
        let times: Vec<Duration> = times.collect::<Option<_>>()?;
        let outlier = self.slow_hops.report(now, self.replicas.iter().map(|(storage, _)| *storage), &times);
        outlier.map(slow_hop_failure).filter(|failure| failure.storage == reporter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs one operation a second, in which the third replica reports `store_millis` and the first ones acknowledge
    /// after `ack_millis`. Returns the second of the eviction.
    fn eviction(min_replicas: usize, ack_millis: &[u64], store_millis: u64) -> Option<u64> {
        let storages = (0..3).map(|id| StorageId::from_bytes([id; 16]));
        let mut detector = StragglerDetector::new(storages, min_replicas, Duration::from_secs(10));
        (0..30).find(|second| {
            let time = |millis| Duration::from_millis(second * 1000 + millis);
            detector.start_operation(time(0));
            for (index, millis) in ack_millis.iter().enumerate() {
                detector.record_ack(time(*millis), index);
            }
            detector.record_report(time(900), 2, Duration::from_millis(store_millis)).is_some()
        })
    }

    #[test]
    fn only_a_dispensable_slow_disk_is_evicted() {
        assert_eq!(eviction(2, &[5, 40], 400), Some(10));
        assert_eq!(eviction(3, &[5, 40], 400), None, "too few replicas would remain");
        assert_eq!(eviction(2, &[5, 41], 400), None, "it is not ten times as slow");
        assert_eq!(eviction(2, &[5], 400), None, "two replicas are slow");
        assert_eq!(eviction(2, &[5, 800], 5), None, "distant replicas have fast disks");
    }
}
