//! Removes files that are older than the TTL of their directory. The next walk repeats removals that were refused or
//! lost with a leader.

use std::time::{Duration, Instant};

use namespace::Error;
use namespace::command::RemoveAged;
use namespace::ttl::TtlWalk;
use namespace::view::ViewError;
use tracing::{debug, info};

use super::{BackgroundTask, LeaderTask, NextStep};
use crate::clock::wall_clock;
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;

/// The number of entries examined per step. One command removes the expired ones among them.
const PAGE: usize = 1000;
/// The minimum pause after a walk, as a multiple of its duration.
const IDLE_FACTOR: u32 = 10;
/// The minimum pause between walks, regardless of the settings.
const MIN_INTERVAL: Duration = Duration::from_millis(100);

/// The background task that periodically walks the directories with a TTL.
pub(super) struct TtlExpiry {
    due: Instant,
    running: Option<RunningWalk>,
    /// A removal that waits for the return of delegations.
    waiting: Option<RemoveAged>,
}

struct RunningWalk {
    started: Instant,
    walk: TtlWalk,
    removed: usize,
}

impl TtlExpiry {
    pub(super) const fn new(now: Instant) -> Self {
        Self { due: now, running: None, waiting: None }
    }
}

impl LeaderTask for TtlExpiry {
    fn kind(&self) -> Option<BackgroundTask> {
        Some(BackgroundTask::Ttl)
    }

    /// Examines the next page of entries, and removes the expired ones.
    fn step(&mut self, ctx: &LeaderContext, _: &mut RoundEvents) -> Result<NextStep, ViewError> {
        if let Some(waiting) = self.waiting.take() {
            self.waiting = remove(ctx, waiting);
            return Ok(NextStep::Wait);
        }
        let now = Instant::now();
        if self.running.is_none() && now >= self.due {
            self.running = Some(RunningWalk { started: now, walk: TtlWalk::default(), removed: 0 });
        }
        let Some(running) = &mut self.running else { return Ok(NextStep::Wait) };
        let step = running.walk.step(&ctx.store.state().snapshot(), wall_clock(), PAGE)?;
        if !step.expired.is_empty() {
            running.removed += step.expired.len();
            ctx.status.counters.record_done(BackgroundTask::Ttl, step.expired.len());
            self.waiting = remove(ctx, RemoveAged { expired: step.expired });
        }
        if step.is_done {
            let took = running.started.elapsed();
            if running.removed > 0 {
                info!(count = running.removed, ?took, "expired entries removed");
            }
            self.due = Instant::now()
                + ctx.settings.removal.ttl_interval.max(took.saturating_mul(IDLE_FACTOR)).max(MIN_INTERVAL);
            self.running = None;
        }
        Ok(NextStep::now_if(self.running.is_some()))
    }
}

/// Proposes a removal. If delegations block it, recalls them and returns the command for a retry.
fn remove(ctx: &LeaderContext, command: RemoveAged) -> Option<RemoveAged> {
    match ctx.propose(vec![command.clone().into()]).pop()?.err()? {
        Error::Delegated { delegations } => {
            ctx.status.recalls.recall(&delegations, ctx.sessions.clock.now());
            Some(command)
        }
        error => {
            debug!(%error, "cannot remove expired entries");
            None
        }
    }
}
