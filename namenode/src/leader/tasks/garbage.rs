//! Frees removed files and directories in bounded steps.

use std::time::{Duration, Instant};

use namespace::command::{Command, GcStep, Reply};
use namespace::query;
use namespace::view::ViewError;

use super::{BackgroundTask, IntervalTimer, LeaderTask, NextStep, POLL_INTERVAL};
use crate::clients::turns::COST_OF_FREEING;
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;

/// The maximum number of entries and blocks that one command frees.
const STEP_LIMIT: u32 = 1000;
/// The least such number. It takes about as long as a turn of a user.
const MIN_STEP_LIMIT: u32 = 100;

pub(super) struct GarbageCollection {
    /// Triggers a periodic check for garbage, because events can be dropped and steps refused.
    pub(super) poll: IntervalTimer,
    pub(super) pending: bool,
}

impl LeaderTask for GarbageCollection {
    fn kind(&self) -> Option<BackgroundTask> {
        Some(BackgroundTask::Garbage)
    }

    fn step(&mut self, ctx: &LeaderContext, events: &mut RoundEvents) -> Result<NextStep, ViewError> {
        self.pending |= events.garbage || self.poll.is_due(POLL_INTERVAL);
        if self.pending {
            self.pending = query::garbage_pending(&ctx.store.state().snapshot())? && free_garbage(ctx);
        }
        Ok(NextStep::now_if(self.pending))
    }
}

/// Returns the size of a step. The commands of users cannot pass it, so it takes no longer than those that they wait for anyway.
fn step_limit(ctx: &LeaderContext) -> u32 {
    let entries_within = |time: Duration| time.div_duration_f64(COST_OF_FREEING) as u32;
    ctx.turns.running_commands(Instant::now()).map_or(STEP_LIMIT, entries_within).clamp(MIN_STEP_LIMIT, STEP_LIMIT)
}

/// Proposes one step and returns whether garbage remains. Returns `false` if the step is refused; the next poll retries
/// it.
fn free_garbage(ctx: &LeaderContext) -> bool {
    let step = Command::GcStep(GcStep { limit: step_limit(ctx), grace_nanos: ctx.delete_grace() });
    let Some(Ok(Reply::Step { more })) = ctx.propose(vec![step]).into_iter().next() else { return false };
    ctx.status.counters.record_done(BackgroundTask::Garbage, 1);
    ctx.status.counters.set_remaining(BackgroundTask::Garbage, usize::from(more));
    more
}
