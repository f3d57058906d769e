//! Detects a user who visits entries in the order of their listing, and limits how many are fetched ahead.
//!
//! A predicted visit earns credit, and each prefetch spends one. The read-ahead thus grows like TCP's slow start, and
//! its useless requests are at most a fixed multiple of the predicted visits.

use std::collections::VecDeque;

use types::InodeId;

/// The number of prefetches that a predicted visit allows.
const REWARD: usize = 4;
const MAX_CREDIT: usize = 128;
/// The number of consecutive predicted visits that make a scan. One is too few: programs often read a pair of
/// neighbours, such as an image and its label.
const MIN_RUN: u32 = 2;
/// The number of remembered predictions, for parallel readers and for returns from subdirectories.
const MAX_PREDICTIONS: usize = 16;

/// The state of one user's scan.
#[derive(Debug, Default)]
pub(super) struct ScanCredit {
    predictions: VecDeque<InodeId>,
    run: u32,
    credit: usize,
}

impl ScanCredit {
    /// Records that `inode` follows an entry that was just visited.
    pub(super) fn predict(&mut self, inode: InodeId) {
        if !self.predictions.contains(&inode) {
            self.predictions.truncate(MAX_PREDICTIONS - 1);
            self.predictions.push_front(inode);
        }
    }

    /// Records a visit. `is_hit` is set if it is the first use of a prefetched value.
    pub(super) fn visit(&mut self, inode: InodeId, is_hit: bool) {
        let is_predicted = self.predictions.contains(&inode);
        self.predictions.retain(|prediction| *prediction != inode);
        self.run = if is_predicted { self.run.saturating_add(1) } else { 0 };
        if is_hit || self.run >= MIN_RUN {
            self.credit = (self.credit + REWARD).min(MAX_CREDIT);
        }
    }

    /// Spends credit for up to `wanted` prefetches, and returns their number.
    pub(super) fn spend(&mut self, wanted: usize) -> usize {
        let granted = wanted.min(self.credit);
        self.credit -= granted;
        granted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn credit_after(visits: impl IntoIterator<Item = u64>) -> usize {
        let mut scan = ScanCredit::default();
        for number in visits {
            scan.visit(InodeId::new(number), false);
            scan.predict(InodeId::new(number + 1));
        }
        scan.spend(usize::MAX)
    }

    #[test]
    fn only_runs_in_listing_order_earn_credit() {
        assert_eq!(credit_after([1, 2, 3]), REWARD);
        assert_eq!(credit_after([10, 20, 11, 21]), REWARD, "two readers");
        assert_eq!(credit_after([10, 11, 50, 51, 30, 31]), 0, "pairs");
        assert_eq!(credit_after([5, 5, 5, 5]), 0);
        assert_eq!(credit_after(1..1000), MAX_CREDIT);
    }
}
