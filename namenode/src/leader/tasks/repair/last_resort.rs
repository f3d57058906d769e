//! Work on blocks that only damaged replicas could restore. It may fail each time, so it is repeated rarely.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use namespace::repair::ClusterFacts;
use namespace::row::BlockRow;
use types::BlockId;

use crate::leader::context::LeaderContext;

/// An attempt is repeated after this many intervals of the scan.
const RETRY_SCANS: u32 = 60;
/// Blocks whose attempts are remembered. Others wait until these expire.
const MAX_ATTEMPTS: usize = 100_000;

#[derive(Default)]
pub(super) struct LastResort {
    attempts: BTreeMap<BlockId, Instant>,
    /// The first block of this scan for which there was no room.
    first_refused: Option<BlockId>,
    /// The same for the previous scan. Earlier blocks wait, or they would take all the room again whenever their attempts expire.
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

    /// Makes the attempts due that are old enough to be repeated.
    pub(super) fn begin_scan(&mut self, scan_interval: Duration) {
        let retry = scan_interval.saturating_mul(RETRY_SCANS);
        self.resume_at = self.first_refused.take();
        self.attempts.retain(|_, attempt| attempt.elapsed() < retry);
    }

    /// Makes all attempts due, because a volume has returned or left.
    pub(super) fn clear(&mut self) {
        self.attempts.clear();
    }
}

/// Orders the verification of the damaged replicas of a block. One that has become intact then counts again.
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
    fn blocks_beyond_the_limit_get_their_turn() {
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
