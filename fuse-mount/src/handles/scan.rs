//! Detects a program that opens many small files in quick succession, such as `grep -r`, `tar c` or `rsync`.

use std::time::{Duration, Instant};

/// The longest pause within a scan, and the longest time for which the registration of an open file is postponed.
const WINDOW: Duration = Duration::from_millis(10);
/// The number of opens from which a series counts as a scan.
const MIN_OPENS: u32 = 8;

/// The current series of opens.
#[derive(Debug, Default)]
pub(super) struct ScanDetector {
    last_open: Option<Instant>,
    opens: u32,
    batch_due: Option<Instant>,
}

impl ScanDetector {
    /// Counts an open. Within a scan, returns when to register it; the opens of one window share that time, and thus a commit.
    pub(super) fn count_open(&mut self, now: Instant) -> Option<Instant> {
        let continues = self.last_open.replace(now).is_some_and(|last| now.saturating_duration_since(last) <= WINDOW);
        self.opens = if continues { self.opens.saturating_add(1) } else { 1 };
        if self.opens < MIN_OPENS {
            return None;
        }
        Some(*self.batch_due.insert(self.batch_due.filter(|due| *due > now).unwrap_or(now + WINDOW)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_scans_are_postponed_and_batched() {
        let start = Instant::now();
        let mut detector = ScanDetector::default();
        let mut open = |millis| {
            detector.count_open(start + Duration::from_millis(millis)).map(|due| due.duration_since(start).as_millis())
        };
        assert_eq!((0..7).map(&mut open).collect::<Vec<_>>(), [None; 7]);
        assert_eq!([7, 16, 17, 26].map(&mut open), [Some(17), Some(17), Some(27), Some(27)]);
        assert_eq!(open(37), None, "a pause ends the scan");
    }
}
