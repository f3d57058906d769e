//! Detects a hop that is too slow to keep in a pipeline. Every hop reports its store time once a second, and the writer
//! compares them.
//!
//! 1. Slowness is relative: a delay that affects all hops alike evicts none.
//! 2. One normal report clears a hop, and so does a gap in the reports.
//! 3. The time for which a hop has been slow carries over to the next block, so that short blocks do not hide it.

use std::time::Duration;

use types::{Code, StorageId};

use crate::Failed;

/// The factor by which the store time of a slow hop exceeds the store time of every other hop.
const SLOW_FACTOR: u32 = 10;
/// The minimum store time of a slow hop. A shorter delay is not worth the loss of a replica.
const MIN_SLOW_TIME: Duration = Duration::from_millis(100);
/// The longest gap between two reports that count as consecutive.
const MAX_REPORT_GAP: Duration = Duration::from_secs(3);

/// A hop that was slow in the latest reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SlowHop {
    pub storage: StorageId,
    /// The time for which the hop has been slow without interruption.
    pub duration: Duration,
}

/// Tracks the slow hop of one pipeline.
#[derive(Debug)]
pub(crate) struct SlowHopDetector {
    /// The time of continuous slowness after which a hop is evicted.
    evict_after: Duration,
    period: Option<SlowPeriod>,
    /// The slow hop of the previous block, until a report clears it.
    carry_over: Option<SlowHop>,
}

#[derive(Debug)]
struct SlowPeriod {
    hop: StorageId,
    first_report: Duration,
    last_report: Duration,
}

impl SlowHopDetector {
    pub(crate) const fn new(evict_after: Duration, carry_over: Option<SlowHop>) -> Self {
        Self { evict_after, period: None, carry_over }
    }

    /// Returns the hop that the latest report showed as slow.
    pub(crate) fn slow_hop(&self) -> Option<SlowHop> {
        let period = self.period.as_ref()?;
        let carry_over = self.carry_over.filter(|carry_over| carry_over.storage == period.hop);
        let carry_over = carry_over.map_or(Duration::ZERO, |carry_over| carry_over.duration);
        Some(SlowHop { storage: period.hop, duration: carry_over + (period.last_report - period.first_report) })
    }

    /// Records the longest store time of each hop since the previous report. Returns the hop to evict, if any, with its
    /// time and the longest time of the others. Reports that do not cover the whole pipeline are ignored.
    pub(crate) fn report(
        &mut self,
        now: Duration,
        pipeline: impl ExactSizeIterator<Item = StorageId>,
        times: &[Duration],
    ) -> Option<(StorageId, Duration, Duration)> {
        if times.len() != pipeline.len() || times.len() < 2 {
            return None;
        }
        self.period = self.period.take().filter(|period| period.last_report + MAX_REPORT_GAP >= now);
        let hops: Vec<(Duration, StorageId)> = times.iter().copied().zip(pipeline).collect();
        let (slowest_index, (time, hop)) = hops
            .iter()
            .copied()
            .enumerate()
            .max_by_key(|(_, (time, _))| *time)
            .expect("the pipeline has at least two hops");
        let others_time =
            hops.iter().enumerate().filter(|(other, _)| *other != slowest_index).map(|(_, (time, _))| *time);
        let others_time = others_time.max().expect("the pipeline has at least two hops");
        if time < MIN_SLOW_TIME || time < others_time.saturating_mul(SLOW_FACTOR) {
            (self.period, self.carry_over) = (None, None);
            return None;
        }
        let first_report =
            self.period.take().filter(|period| period.hop == hop).map_or(now, |period| period.first_report);
        self.period = Some(SlowPeriod { hop, first_report, last_report: now });
        self.slow_hop().filter(|slow_hop| slow_hop.duration >= self.evict_after).map(|_| (hop, time, others_time))
    }
}

/// Returns the failure for a hop that [`SlowHopDetector::report`] has selected.
pub(crate) fn slow_hop_failure((storage, time, others_time): (StorageId, Duration, Duration)) -> Failed {
    let reason = format!("it is slow: {time:?} per packet, against at most {others_time:?} on the other hops");
    Failed::new(storage, Code::TimedOut, reason)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const PIPELINE: [StorageId; 3] =
        [StorageId::from_bytes([1; 16]), StorageId::from_bytes([2; 16]), StorageId::from_bytes([3; 16])];

    fn report(detector: &mut SlowHopDetector, second: u64, millis: &[u64]) -> Option<StorageId> {
        let times: Vec<Duration> = millis.iter().copied().map(Duration::from_millis).collect();
        detector.report(Duration::from_secs(second), PIPELINE.into_iter(), &times).map(|(hop, _, _)| hop)
    }

    #[test]
    fn persistently_slow_hop_is_evicted() {
        let mut detector = SlowHopDetector::new(Duration::from_secs(10), None);
        for second in 100..110 {
            assert_eq!(report(&mut detector, second, &[30, 400, 40]), None, "after {second}");
        }
        assert_eq!(report(&mut detector, 110, &[30, 400, 40]), Some(PIPELINE[1]));
    }

    /// Checks invariant 2.
    #[test]
    fn interruption_resets_slow_period() {
        for (second, interruption) in [(105, Some([30, 399, 40])), (105, Some([30, 40, 400])), (0, None)] {
            let mut detector = SlowHopDetector::new(Duration::from_secs(10), None);
            for second in 100..105 {
                assert_eq!(report(&mut detector, second, &[30, 400, 40]), None);
            }
            if let Some(interruption) = interruption {
                assert_eq!(report(&mut detector, second, &interruption), None);
            }
            for second in 109..119 {
                assert_eq!(report(&mut detector, second, &[30, 400, 40]), None, "{interruption:?}");
            }
            assert_eq!(report(&mut detector, 119, &[30, 400, 40]), Some(PIPELINE[1]), "{interruption:?}");
        }
    }

    /// Checks invariant 3.
    #[test]
    fn slowness_accumulates_over_blocks() {
        let mut first = SlowHopDetector::new(Duration::from_secs(10), None);
        assert!((0..=7).all(|second| report(&mut first, second, &[30, 400, 40]).is_none()));
        let mut second = SlowHopDetector::new(Duration::from_secs(10), first.slow_hop());
        assert!((0..3).all(|time| report(&mut second, time, &[30, 400, 40]).is_none()));
        assert_eq!(report(&mut second, 3, &[30, 400, 40]), Some(PIPELINE[1]));

        let mut cleared_detector = SlowHopDetector::new(Duration::from_secs(10), first.slow_hop());
        assert_eq!(report(&mut cleared_detector, 0, &[30, 40, 40]), None);
        assert!((1..11).all(|time| report(&mut cleared_detector, time, &[30, 400, 40]).is_none()));
    }

    /// Checks invariant 1.
    #[test]
    fn hop_that_is_not_an_outlier_is_kept() {
        let mut detector = SlowHopDetector::new(Duration::from_secs(10), None);
        for second in 0..60 {
            assert_eq!(report(&mut detector, second, &[1, 1, 99]), None, "a hop below the minimum time is not slow");
        }
        for second in 60..120 {
            assert_eq!(report(&mut detector, second, &[1, 5000, 4000]), None, "neither of two slow hops is an outlier");
        }
        for second in 120..180 {
            assert_eq!(report(&mut detector, second, &[5000, 1]), None, "the report is incomplete");
            assert_eq!(report(&mut detector, second, &[]), None);
        }
        let mut single_hop = SlowHopDetector::new(Duration::from_secs(10), None);
        let store_times = [Duration::from_secs(9)];
        assert!((0..60).all(|time| {
            single_hop.report(Duration::from_secs(time), PIPELINE[..1].iter().copied(), &store_times).is_none()
        }));
    }

    proptest! {
        /// Checks invariant 1: an evicted hop is at least ten times as slow as every other.
        #[test]
        fn only_outliers_are_evicted(rounds in prop::collection::vec(prop::array::uniform3(0_u64..3000), 0..60)) {
            let mut detector = SlowHopDetector::new(Duration::from_secs(10), None);
            for (second, times) in (0..).zip(&rounds) {
                if let Some(hop) = report(&mut detector, second, times) {
                    let index = PIPELINE.iter().position(|other| *other == hop).expect("a hop of the pipeline");
                    prop_assert!((0..3).all(|other| other == index || times[index] >= 10 * times[other]));
                    prop_assert!(times[index] >= 100 && second >= 10);
                }
            }
        }
    }
}
