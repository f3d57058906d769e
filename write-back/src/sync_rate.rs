//! Decides when a file is synced often enough to get a write journal.

use std::time::{Duration, Instant};

use types::journal::MAX_RECORD;

/// The number of small syncs within [`WINDOW`] that opens a journal.
const MIN_SYNCS: usize = 3;
/// The period in which syncs are counted. It is long, because syncs without a journal are slow in a distant cluster.
const WINDOW: Duration = Duration::from_secs(10);

/// The recent small syncs of a file.
#[derive(Debug, Default)]
pub(crate) struct SyncRate {
    /// The bytes that were written since the last sync.
    written: u64,
    /// The times of the latest small syncs, newest first.
    syncs: [Option<Instant>; MIN_SYNCS],
    paused_until: Option<Instant>,
}

impl SyncRate {
    pub(crate) fn record_write(&mut self, bytes: usize) {
        self.written += bytes as u64;
    }

    /// Records a sync. Returns whether the file should have a journal.
    pub(crate) fn record_sync(&mut self, now: Instant) -> bool {
        let is_small = (1..=MAX_RECORD.into()).contains(&std::mem::take(&mut self.written));
        if !is_small || self.paused_until.is_some_and(|until| now < until) {
            return false;
        }
        self.syncs.rotate_right(1);
        self.syncs[0] = Some(now);
        self.syncs[MIN_SYNCS - 1].is_some_and(|oldest| now < oldest + WINDOW)
    }

    /// Ignores the syncs before `until`.
    pub(crate) fn pause(&mut self, until: Instant) {
        self.syncs = Default::default();
        self.paused_until = Some(until);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn third_small_sync_within_ten_seconds_opens_a_journal() {
        let mut rate = SyncRate::default();
        let start = Instant::now();
        let sync = |rate: &mut SyncRate, bytes, second| {
            rate.record_write(bytes);
            rate.record_sync(start + Duration::from_secs(second))
        };
        assert_eq!([0, 6, 12].map(|second| sync(&mut rate, 1, second)), [false; 3]);
        assert_eq!([0, 1 << 20].map(|bytes| sync(&mut rate, bytes, 13)), [false; 2], "only small syncs count");
        assert!(sync(&mut rate, 1, 15));
        rate.pause(start + Duration::from_secs(20));
        assert_eq!([16, 17, 18, 20, 21].map(|second| sync(&mut rate, 1, second)), [false; 5]);
        assert!(sync(&mut rate, 1, 22));
    }
}
