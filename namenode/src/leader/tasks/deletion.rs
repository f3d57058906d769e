//! Orders the deletion of replicas that are due, and of the oldest pending ones on a volume that is nearly full.

mod gate;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use namespace::backup::BackupsRow;
use namespace::command::{Command, DeletedReplica, RetainReplica};
use namespace::query;
use namespace::repair::ClusterFacts;
use namespace::view::{View, ViewError};
use tracing::{debug, info};
use types::StorageId;

use super::{BackgroundTask, LeaderTask, NextStep, POLL_INTERVAL, STEP_TIME};
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;
use crate::leader::grace::time;
use gate::{DeletionGate, GateResult};

/// Once this many deletions are pending in the cluster, each volume is limited to its share, clamped to the next two
/// constants.
const TOTAL_PENDING: usize = 200_000;
const MIN_PENDING: usize = 8;
const MAX_PENDING: usize = 256;
/// The interval after a pass that found nothing to do, as a multiple of its work time.
const IDLE_FACTOR: u32 = 20;

pub(super) struct Deletion {
    due: Instant,
    pass: DeletionPass,
    /// For each volume whose first deletions are mostly withheld, the last of them. They would otherwise hide the later ones.
    cursors: BTreeMap<StorageId, DeletedReplica>,
}

/// A pass over the volumes that have scheduled deletions.
#[derive(Default)]
struct DeletionPass {
    after: Option<StorageId>,
    work_time: Duration,
    has_work: bool,
}

impl LeaderTask for Deletion {
    fn kind(&self) -> Option<BackgroundTask> {
        Some(BackgroundTask::Deletion)
    }

    fn runs_while_suspended(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &LeaderContext, events: &mut RoundEvents) -> Result<NextStep, ViewError> {
        if ctx.is_suspended(self.kind()) {
            ctx.status.orders.withdraw_deletions();
        }
        if !ctx.may_delete() || Instant::now() < self.due {
            return Ok(NextStep::Wait);
        }
        let facts = ctx.datanodes.health_facts();
        // The state is released before the proposals, which may wait for the installation of a snapshot.
        let (next, retained) = {
            let guard = ctx.store.state();
            let state = guard.snapshot();
            let mut gate = DeletionGate::new(ctx, &state, &facts, ctx.is_suspended(self.kind()));
            (self.advance(ctx, (&state, &facts), &mut gate)?, gate.retained)
        };
        for RetainReplica { block, location, condition, .. } in &retained {
            info!(%block, storage = %location.storage, ?condition, "cancelling the deletion of a replica that its block needs");
            events.retained.push(*block);
        }
        for error in ctx.propose(retained.into_iter().map(Command::from).collect()).into_iter().filter_map(Result::err)
        {
            debug!(%error, "cannot cancel a deletion");
        }
        Ok(next)
    }
}

impl Deletion {
    pub(super) fn new(due: Instant) -> Self {
        Self { due, pass: DeletionPass::default(), cursors: BTreeMap::new() }
    }

    /// Continues the pass over the volumes.
    fn advance(
        &mut self,
        ctx: &LeaderContext,
        (state, facts): (&dyn View, &ClusterFacts),
        gate: &mut DeletionGate<'_>,
    ) -> Result<NextStep, ViewError> {
        let started = Instant::now();
        let settings = ctx.effective.current();
        let due = ctx.status.grace.due(
            settings.removal.delete_grace,
            time(state, ctx.now())?,
            BackupsRow::load(state)?,
            started,
        );
        let orders = &ctx.status.orders;
        while started.elapsed() < STEP_TIME {
            self.pass.after = query::next_volume_with_removals(state, self.pass.after)?;
            let Some(storage) = self.pass.after else {
                let DeletionPass { work_time, has_work, .. } = std::mem::take(&mut self.pass);
                self.due = started + if has_work { POLL_INTERVAL } else { POLL_INTERVAL.max(work_time * IDLE_FACTOR) };
                return Ok(NextStep::Wait);
            };
            let limit = limit_for_volume(orders.pending_deletions(), facts.members.len());
            let capacity = orders.deletion_capacity(storage, limit);
            let Some(location) = ctx.datanodes.live_volume(storage).filter(|_| capacity > 0) else { continue };
            let cursor = self.cursors.remove(&storage);
            let replicas = due.replicas(state, (storage, cursor.as_ref()), limit)?;
            let GateResult { mut passed, withheld } = gate.filter(location, &replicas)?;
            if let Some(last) = replicas.last().filter(|last| replicas.len() == limit && last.due <= due.until) {
                let cursor = if 2 * withheld >= limit { Some(*last) } else { cursor };
                self.cursors.extend(cursor.map(|cursor| (storage, cursor)));
            }
            let shortfall = space_shortfall(facts, storage, settings.files.block_size.get());
            if shortfall > 0 {
                let mut oldest = due.oldest(state, storage, (shortfall, limit))?;
                oldest.retain(|replica| !replicas.contains(replica));
                passed.extend(gate.filter(location, &oldest)?.passed);
            }
            self.pass.has_work |= withheld < replicas.len() || !passed.is_empty();
            orders.offer_deletions(location, &passed, capacity, started + settings.datanodes.suspect_after);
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
