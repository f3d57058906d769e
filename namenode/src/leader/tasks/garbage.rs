//! Frees removed files and directories in bounded steps.

use namespace::command::{Command, GcStep, Reply};
use namespace::query;
use namespace::view::ViewError;

use super::{BackgroundTask, IntervalTimer, LeaderTask, NextStep, POLL_INTERVAL};
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;

/// The maximum number of entries and blocks that one command frees.
const STEP_LIMIT: u32 = 1000;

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

/// Proposes one step and returns whether garbage remains. Returns `false` if the step is refused; the next poll retries
/// it.
fn free_garbage(ctx: &LeaderContext) -> bool {
    let step = Command::GcStep(GcStep { limit: STEP_LIMIT, grace_nanos: ctx.delete_grace() });
    let Some(Ok(Reply::Step { more })) = ctx.propose(vec![step]).into_iter().next() else { return false };
    ctx.status.counters.record_done(BackgroundTask::Garbage, 1);
    ctx.status.counters.set_remaining(BackgroundTask::Garbage, usize::from(more));
    more
}
