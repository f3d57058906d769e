//! Schedules scans so that they take a bounded share of the leader's time.

use std::time::{Duration, Instant};

use super::scan::Scan;

/// After a scan, the next one waits for this multiple of its time. A survey does not wait if it is requested.
const AUDIT_PAUSE: u32 = 10;
const SURVEY_PAUSE: u32 = 4;
/// The time between two short surveys, unless `scan_interval` is less.
const SURVEY_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct ScanSchedule {
    pub(super) running: Option<Scan>,
    pub(super) is_requested: bool,
    due: Instant,
    /// The time at which the next scan may begin if it is requested.
    earliest: Instant,
    /// The earlier due time that applies once the copies ordered by the last scan have finished.
    due_after_copies: Option<Instant>,
}

impl ScanSchedule {
    pub(super) const fn new(due: Instant) -> Self {
        Self { running: None, is_requested: false, due, earliest: due, due_after_copies: None }
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.running.is_none() && now >= if self.is_requested { self.earliest } else { self.due }
    }

    pub(super) fn begin(&mut self, scan: Scan) {
        self.running = Some(scan);
        self.is_requested = false;
    }

    pub(super) fn end_audit(&mut self, now: Instant, work_time: Duration, interval: Duration) {
        self.earliest = now + work_time * AUDIT_PAUSE;
        self.due = self.earliest.max(now + interval);
    }

    pub(super) fn end_survey(&mut self, now: Instant, work_time: Duration, interval: Duration, has_copies: bool) {
        let interval = interval.min(SURVEY_INTERVAL);
        self.due = now + interval.max(work_time * SURVEY_PAUSE);
        self.due_after_copies = has_copies.then(|| now + interval.max(work_time));
    }

    /// Brings the next survey forward, because only a survey corrects the counts that the copies have outdated.
    pub(super) fn end_copies(&mut self) {
        self.due = self.due_after_copies.take().unwrap_or(self.due);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn survey_repeats_early_only_after_its_copies_finish() {
        let now = Instant::now();
        let minute = Duration::from_secs(60);
        for (has_copies, have_ended, minutes) in [(true, true, 1), (true, false, 4), (false, true, 4)] {
            let mut schedule = ScanSchedule::new(now);
            schedule.end_survey(now, minute, 60 * minute, has_copies);
            if have_ended {
                schedule.end_copies();
            }
            assert_eq!((0..9).find(|number| schedule.is_due(now + *number * minute)), Some(minutes));
        }
    }
}
