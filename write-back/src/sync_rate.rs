//! Decides when a file is synced often enough to get a write journal.

use std::time::{Duration, Instant};

use types::journal::MAX_RECORD;

/// The number of small syncs within [`WINDOW`] that opens a journal.
const MIN_SYNCS: u32 = 3;
const WINDOW: Duration = Duration::from_secs(1);

/// The recent small syncs of a file.
#[derive(Debug, Default)]
pub(crate) struct SyncRate {
    /// The bytes that were written since the last sync.
    written: u64,
    /// The start of the current window, which is in the future during a pause, and its small syncs.
    window: Option<(Instant, u32)>,
}

impl SyncRate {
    pub(crate) fn record_write(&mut self, bytes: usize) {
        self.written += bytes as u64;
    }

    /// Records a sync. Returns whether the file should have a journal.
    pub(crate) fn record_sync(&mut self, now: Instant) -> bool {
        let is_small = (1..=MAX_RECORD.into()).contains(&std::mem::take(&mut self.written));
        let (start, syncs) = self.window.filter(|(start, _)| now < *start + WINDOW).unwrap_or((now, 0));
        if !is_small || now < start {
            return false;
        }
        self.window = Some((start, syncs + 1));
        syncs + 1 >= MIN_SYNCS
    }

    /// Ignores the syncs before `until`.
    pub(crate) fn pause(&mut self, until: Instant) {
        self.window = Some((until, 0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn third_small_sync_within_a_second_opens_a_journal() {
        let mut rate = SyncRate::default();
        let start = Instant::now();
        let mut sync = |pause: Option<u64>, bytes, millis| {
            pause.into_iter().for_each(|until| rate.pause(start + Duration::from_millis(until)));
            rate.record_write(bytes);
            rate.record_sync(start + Duration::from_millis(millis))
        };
        assert!(
            ![0, 600, 1200, 1800].into_iter().any(|millis| sync(None, 1, millis)),
            "infrequent syncs must not open a journal"
        );
        assert!(!sync(None, 0, 1900) && !sync(None, 1 << 20, 1900), "empty and large syncs do not count");
        assert!(sync(None, 1, 1900));
        assert!(![2000, 2001, 2002, 3000, 3001].into_iter().any(|millis| sync(
            (millis == 2000).then_some(3000),
            1,
            millis
        )));
        assert!(sync(None, 1, 3002));
    }
}
