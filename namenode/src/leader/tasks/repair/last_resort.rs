//! Rate-limits attempts to restore blocks from damaged replicas, because they may fail every time.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use namespace::repair::ClusterFacts;
use namespace::row::BlockRow;
use types::BlockId;

use crate::leader::context::LeaderContext;

/// An attempt is repeated after this many intervals of the scan.
const RETRY_SCANS: u32 = 60;
/// The maximum number of recorded attempts. Further blocks wait until these expire.
const MAX_ATTEMPTS: usize = 100_000;

#[derive(Default)]
pub(super) struct LastResort {
    attempts: BTreeMap<BlockId, Instant>,
    /// The first block that this scan refused because of the limit.
    first_refused: Option<BlockId>,
    /// The first block that the previous scan refused. Earlier blocks are skipped, so that they cannot starve later
    /// ones.
    resume_at: Option<BlockId>,
}

impl LastResort {
    /// Returns whether an attempt on a block, or on the stripe with this first parity block, is due, and records it.
    pub(super) fn begin(&mut self, block: BlockId) -> bool {
        if Some(block) < self.resume_at || self.attempts.contains_key(&block) {
            return false;
        }
        if self.attempts.len() >= MAX_ATTEMPTS {
            self.first_refused = Some(self.first_refused.map_or(block, |first| first.min(block)));
            return false;
        }
        self.attempts.insert(block, Instant::now());
        true
    }

    /// Starts a scan, and expires the attempts that are old enough to be repeated.
    pub(super) fn begin_scan(&mut self, scan_interval: Duration) {
        let retry = scan_interval.saturating_mul(RETRY_SCANS);
        self.resume_at = self.first_refused.take();
        self.attempts.retain(|_, attempt| attempt.elapsed() < retry);
    }

    /// Makes the attempt on a block due.
    pub(super) fn forget(&mut self, block: BlockId) {
        self.attempts.remove(&block);
    }

    /// Makes all attempts due, because a volume has returned or left.
    pub(super) fn clear(&mut self) {
        self.attempts.clear();
    }
}

/// Orders the verification of the damaged replicas of a block. A replica that passes is reinstated.
pub(super) fn verify_damaged(ctx: &LeaderContext, block: BlockId, row: &BlockRow, facts: &ClusterFacts) {
    for location in facts.sources(&row.bad) {
        ctx.status.orders.check(location, block, row.generation, row.length);
    }
}

#[cfg(test)]
mod tests {
    use types::InodeId;

    use super::*;

    #[test]
    fn blocks_beyond_limit_are_not_starved() {
        let mut last_resort = LastResort::default();
        let mut scan = |interval| {
            last_resort.begin_scan(Duration::from_secs(interval));
            let is_tried = |number: &usize| last_resort.begin(BlockId::new(InodeId::ROOT, *number as u32));
            (0..=MAX_ATTEMPTS).filter(is_tried).collect::<Vec<_>>()
        };
        assert_eq!(scan(3600).len(), MAX_ATTEMPTS);
        assert!(scan(3600).is_empty());
        assert_eq!(scan(0), [MAX_ATTEMPTS]);
        assert_eq!(scan(0).len(), MAX_ATTEMPTS);
    }
}
