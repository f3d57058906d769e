//! Work on blocks that only damaged replicas could restore. It may fail each time, so it is repeated rarely.

use std::collections::BTreeMap;
use std::time::Instant;

use namespace::repair::Facts;
use namespace::row::BlockRow;
use types::BlockId;

use crate::leader::context::Context;

/// An attempt is repeated after this many intervals of the scan.
const RETRY_SCANS: u32 = 60;
/// Blocks whose attempts are remembered. Others wait until these expire.
const MAX_ATTEMPTS: usize = 100_000;

#[derive(Default)]
pub(super) struct LastResort {
    attempts: BTreeMap<BlockId, Instant>,
}

impl LastResort {
    /// Returns whether an attempt on a block, or on the stripe with this first parity block, is due, and records it.
    pub(super) fn begin(&mut self, block: BlockId) -> bool {
        let is_due = self.attempts.len() < MAX_ATTEMPTS && !self.attempts.contains_key(&block);
        if is_due {
            self.attempts.insert(block, Instant::now());
        }
        is_due
    }

    pub(super) fn expire(&mut self, ctx: &Context) {
        let retry = ctx.settings.repair.scan_interval.saturating_mul(RETRY_SCANS);
        self.attempts.retain(|_, attempt| attempt.elapsed() < retry);
    }

    /// Makes all attempts due, because a volume has returned or left.
    pub(super) fn clear(&mut self) {
        self.attempts.clear();
    }
}

/// Orders the verification of the damaged replicas of a block. One that has become intact then counts again.
pub(super) fn verify_damaged(ctx: &Context, block: BlockId, row: &BlockRow, facts: &Facts) {
    for location in facts.sources(&row.bad) {
        ctx.status.orders.check(location, block, row.generation, row.length);
    }
}
