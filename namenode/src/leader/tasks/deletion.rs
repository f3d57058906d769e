//! Orders the deletion of replicas that are due, and of the oldest pending ones on a volume that is nearly full.

use std::time::{Duration, Instant};

use namespace::backup::BackupsRow;
use namespace::query;
use namespace::repair::ClusterFacts;
use namespace::view::ViewError;
use types::StorageId;

use super::{BackgroundTask, LeaderTask, NextStep, POLL_INTERVAL};
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;
use crate::leader::grace::time;

/// Once this many deletions are pending in the cluster, each volume is limited to its share, clamped to the next two
/// constants.
const TOTAL_PENDING: usize = 200_000;
const MIN_PENDING: usize = 8;
const MAX_PENDING: usize = 256;
/// The number of volumes examined per step.
const VOLUMES_PER_STEP: usize = 256;
/// The interval after a pass that ordered nothing, as a multiple of its work time.
const IDLE_FACTOR: u32 = 20;

pub(super) struct Deletion {
    due: Instant,
    pass: DeletionPass,
}

/// A pass over the volumes that have scheduled deletions.
#[derive(Default)]
struct DeletionPass {
    after: Option<StorageId>,
    work_time: Duration,
    has_ordered: bool,
}

impl Deletion {
    pub(super) fn new(due: Instant) -> Self {
        Self { due, pass: DeletionPass::default() }
    }
}

impl LeaderTask for Deletion {
    fn kind(&self) -> Option<BackgroundTask> {
        Some(BackgroundTask::Deletion)
    }

    fn runs_while_suspended(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &LeaderContext, _: &mut RoundEvents) -> Result<NextStep, ViewError> {
        if ctx.is_suspended(self.kind()) {
            ctx.status.orders.withdraw_deletions();
            return Ok(NextStep::Wait);
        }
        let started = Instant::now();
        if !ctx.may_delete() || started < self.due {
            return Ok(NextStep::Wait);
        }
        let period = ctx.effective.current().removal.delete_grace;
        let guard = ctx.store.state();
        let state = guard.snapshot();
        let due = ctx.status.grace.due(period, time(&state)?, BackupsRow::load(&state)?, Instant::now());
        let orders = &ctx.status.orders;
        let facts = ctx.datanodes.health_facts();
        let block_size = ctx.effective.current().files.block_size.get();
        for _ in 0..VOLUMES_PER_STEP {
            self.pass.after = query::next_volume_with_removals(&state, self.pass.after)?;
            let Some(storage) = self.pass.after else {
                let DeletionPass { work_time, has_ordered, .. } = std::mem::take(&mut self.pass);
                self.due =
                    started + if has_ordered { POLL_INTERVAL } else { POLL_INTERVAL.max(work_time * IDLE_FACTOR) };
                return Ok(NextStep::Wait);
            };
            let limit = limit_for_volume(orders.pending_deletions(), facts.members.len());
            let capacity = orders.deletion_capacity(storage, limit);
            if let Some(location) = ctx.datanodes.live_volume(storage).filter(|_| capacity > 0) {
                let mut replicas = due.replicas(&state, storage, limit)?;
                let shortfall = space_shortfall(&facts, storage, block_size);
                if shortfall > 0 {
                    replicas.extend(due.oldest(&state, storage, (shortfall, limit))?);
                }
                self.pass.has_ordered |= !replicas.is_empty();
                orders.offer_deletions(location, &replicas, capacity);
            }
        }
        self.pass.work_time += started.elapsed();
        Ok(NextStep::Now)
    }
}

/// Returns the limit on the pending deletions of one volume. While the total is low, as after the return of a single
/// rack, each volume gets the maximum.
fn limit_for_volume(pending: usize, volumes: usize) -> usize {
    if pending < TOTAL_PENDING { MAX_PENDING } else { (TOTAL_PENDING / volumes.max(1)).clamp(MIN_PENDING, MAX_PENDING) }
}

/// Returns the bytes that a volume must free so that writers do not run out of space before the next deletions.
fn space_shortfall(facts: &ClusterFacts, storage: StorageId, block_size: u64) -> u64 {
    let Some(volume) = facts.members.get(&storage).map(|member| &member.candidate) else { return 0 };
    let reserve = facts.reserves.get(&storage).copied().unwrap_or(0);
    block_size.saturating_mul(2).saturating_add(reserve).saturating_sub(volume.free.get())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the total of pending deletions after `busy` volumes have each reached their limit.
    fn fill(busy: usize, volumes: usize) -> usize {
        (0..busy).fold(0, |pending, _| pending + limit_for_volume(pending, volumes))
    }

    #[test]
    fn pending_deletions_are_bounded_per_volume_and_in_total() {
        assert_eq!(fill(240, 60_000), 240 * MAX_PENDING);
        assert!(fill(12_000, 12_000) <= 2 * TOTAL_PENDING);
        assert!(fill(60_000, 60_000) <= TOTAL_PENDING + 60_000 * MIN_PENDING);
    }
}
