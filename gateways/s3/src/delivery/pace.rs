//! Adapts the size of requests to what a target has managed.

use std::time::Duration;

use client::objects::notification::DeliveryState;

/// The number of refused records in a row that are set aside. A target that refuses more is broken, and stops its subscription.
const MAX_REFUSALS: u32 = 100;

/// The state of a sender, and the rules by which it changes.
#[derive(Debug)]
pub(super) struct DeliveryPace {
    pub(super) state: DeliveryState,
    /// Whether the last turn has failed, and this one has had no success yet. It then sends only the next record, which isolates
    /// one that the target never accepts.
    pub(super) is_probing: bool,
}

impl DeliveryPace {
    pub(super) fn new(stored: Option<DeliveryState>, is_failing: bool) -> Self {
        let stored = stored.unwrap_or_default();
        let state = DeliveryState { batch: stored.batch.max(1), has_failed_alone: false, ..stored };
        Self { state, is_probing: is_failing }
    }

    /// Returns the number of records for the next request.
    pub(super) fn batch(&self, limit: usize) -> usize {
        if self.is_probing { 1 } else { limit.min(self.state.batch.into()) }
    }

    /// Returns whether one more request may set its record aside, while `running` others are in flight.
    pub(super) const fn may_set_aside(&self, running: usize) -> bool {
        (self.state.refusals as usize).saturating_add(running) < MAX_REFUSALS as usize
    }

    /// Doubles the batch if twice the records would still take less than half of the timeout.
    pub(super) fn note_success(&mut self, records: usize, took: Duration, (limit, timeout): (usize, Duration)) {
        self.is_probing = false;
        self.state.refusals = 0;
        if took < timeout / 4 {
            self.set_batch(limit.min(2 * records).max(self.state.batch.into()));
        }
    }

    pub(super) const fn note_set_aside(&mut self) {
        self.is_probing = false;
        self.state.refusals = self.state.refusals.saturating_add(1);
    }

    pub(super) fn note_failure(&mut self, records: usize) {
        self.set_batch(records.min(self.state.batch.into()) / 2);
    }

    fn set_batch(&mut self, records: usize) {
        self.state.batch = records.max(1).try_into().unwrap_or(u16::MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(20);

    #[test]
    fn batch_settles_where_requests_are_safely_within_the_timeout() {
        for (per_record, limit, settled) in [(50, 1000, 128), (1, 1000, 1000), (1, 8, 8), (6000, 1000, 1)] {
            let mut pace = DeliveryPace::new(None, false);
            for _ in 0..20 {
                let records = pace.batch(limit);
                pace.note_success(records, Duration::from_millis(per_record * records as u64), (limit, TIMEOUT));
                pace = DeliveryPace::new(Some(pace.state), false);
            }
            assert_eq!(pace.batch(limit), settled, "at {per_record} ms for a record");
        }
    }

    #[test]
    fn failure_halves_the_batch_and_is_followed_by_one_record() {
        let mut pace = DeliveryPace::new(Some(DeliveryState { batch: 100, ..DeliveryState::default() }), false);
        pace.note_failure(40);
        let mut pace = DeliveryPace::new(Some(pace.state), true);
        assert_eq!(pace.batch(1000), 1);
        pace.note_success(1, Duration::ZERO, (1000, TIMEOUT));
        assert_eq!(pace.batch(1000), 20);
    }

    #[test]
    fn only_a_success_ends_a_series_of_refusals() {
        let mut pace = DeliveryPace::new(None, false);
        for _ in 0..MAX_REFUSALS {
            assert!(pace.may_set_aside(0));
            pace.note_set_aside();
            pace = DeliveryPace::new(Some(pace.state), false);
        }
        assert!(!pace.may_set_aside(0));
        pace.note_success(1, TIMEOUT, (1, TIMEOUT));
        assert!(pace.may_set_aside(0));
    }
}
