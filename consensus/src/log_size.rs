//! Estimates the size of log ranges from marks at regular byte intervals. Entries from before this process started are
//! not counted.

use std::collections::VecDeque;

/// The minimum number of bytes between two marks.
const MARK_INTERVAL: u64 = 64 << 10;

#[derive(Debug, Default)]
pub(crate) struct LogSizeEstimate {
    /// Pairs of an index and the total size of all entries before it, in ascending order.
    marks: VecDeque<(u64, u64)>,
    total: u64,
}

impl LogSizeEstimate {
    /// Adds an entry of `bytes` bytes, which replaces the entries from `index` on.
    pub(crate) fn add(&mut self, index: u64, bytes: u64) {
        while let Some((_, bytes_before)) = self.marks.pop_back_if(|(mark_index, _)| *mark_index >= index) {
            self.total = bytes_before;
        }
        if self.marks.back().is_none_or(|(_, bytes_before)| self.total - bytes_before >= MARK_INTERVAL) {
            self.marks.push_back((index, self.total));
        }
        self.total += bytes;
    }

    /// Drops the marks of a prefix that was truncated up to `index`.
    pub(crate) fn truncate(&mut self, index: u64) {
        while self.marks.get(1).is_some_and(|(mark_index, _)| *mark_index <= index + 1) {
            self.marks.pop_front();
        }
    }

    /// Returns the truncation index that leaves about `keep_bytes` bytes, or 0 if the log is not larger than that.
    pub(crate) fn floor(&self, keep_bytes: u64) -> u64 {
        match self.marks.partition_point(|(_, bytes_before)| self.total - bytes_before > keep_bytes) {
            0 => 0,
            count => self.marks.get(count).or(self.marks.back()).map_or(0, |(index, _)| index - 1),
        }
    }

    /// Estimates the bytes that a truncation up to `index` frees.
    pub(crate) fn bytes_up_to(&self, index: u64) -> u64 {
        let start_bytes = self.marks.front().map_or(0, |(_, bytes_before)| *bytes_before);
        let count = self.marks.partition_point(|(mark_index, _)| *mark_index <= index + 1);
        count.checked_sub(1).map_or(0, |position| self.marks[position].1 - start_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn floor_leaves_requested_number_of_bytes() {
        let mut estimate = LogSizeEstimate::default();
        assert_eq!((estimate.floor(0), estimate.bytes_up_to(9)), (0, 0));
        for index in 1..=100 {
            estimate.add(index, MARK_INTERVAL);
        }
        assert_eq!((estimate.floor(u64::MAX), estimate.floor(100 * MARK_INTERVAL)), (0, 0));
        assert_eq!(estimate.floor(10 * MARK_INTERVAL), 90);
        assert_eq!(estimate.floor(0), 99);
        assert_eq!(estimate.bytes_up_to(40), 40 * MARK_INTERVAL);
        estimate.truncate(40);
        assert_eq!((estimate.floor(10 * MARK_INTERVAL), estimate.bytes_up_to(90)), (90, 50 * MARK_INTERVAL));
        // An entry of a new leader replaces the tail.
        estimate.add(95, MARK_INTERVAL);
        assert_eq!(estimate.floor(10 * MARK_INTERVAL), 85);
    }
}
