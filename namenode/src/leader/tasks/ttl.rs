//! Removes files that are older than the TTL of their directory. The next walk repeats removals that were refused or
//! lost with a leader.

use std::time::{Duration, Instant};

use namespace::Error;
use namespace::command::RemoveAged;
use namespace::ttl::TtlWalk;
use namespace::view::ViewError;
use tracing::{debug, info};

use super::{BackgroundTask, LeaderTask, NextStep};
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
    next_walk_at: Instant,
    current_walk: Option<RunningWalk>,
    /// A removal that waits for the return of delegations.
    blocked_removal: Option<RemoveAged>,
}

struct RunningWalk {
    started: Instant,
    walk: TtlWalk,
    removed: usize,
}

impl TtlExpiry {
    pub(super) const fn new(now: Instant) -> Self {
        Self { next_walk_at: now, current_walk: None, blocked_removal: None }
    }
}

impl LeaderTask for TtlExpiry {
    fn kind(&self) -> Option<BackgroundTask> {
        Some(BackgroundTask::Ttl)
    }

    /// Examines the next page of entries, and removes the expired ones.
    fn expires_data(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &LeaderContext, _: &mut RoundEvents) -> Result<NextStep, ViewError> {
        if let Some(removal) = self.blocked_removal.take() {
            self.blocked_removal = propose_removal(ctx, removal);
            return Ok(NextStep::Wait);
        }
        let now = Instant::now();
        if self.current_walk.is_none() && now >= self.next_walk_at {
            self.current_walk = Some(RunningWalk { started: now, walk: TtlWalk::default(), removed: 0 });
        }
        let Some(current_walk) = &mut self.current_walk else { return Ok(NextStep::Wait) };
        let step = current_walk.walk.step(&ctx.store.state().snapshot(), ctx.now(), PAGE)?;
        if !step.expired.is_empty() {
            current_walk.removed += step.expired.len();
            ctx.status.counters.record_done(BackgroundTask::Ttl, step.expired.len());
            self.blocked_removal = propose_removal(ctx, RemoveAged { expired: step.expired });
        }
        if step.is_done {
            let elapsed = current_walk.started.elapsed();
            if current_walk.removed > 0 {
                info!(count = current_walk.removed, took = ?elapsed, "expired entries removed");
            }
            self.next_walk_at = Instant::now()
                + ctx.settings.removal.ttl_interval.max(elapsed.saturating_mul(IDLE_FACTOR)).max(MIN_INTERVAL);
            self.current_walk = None;
        }
        Ok(NextStep::now_if(self.current_walk.is_some()))
    }
}

/// Proposes a removal. If delegations block it, recalls them and returns the command for a retry.
fn propose_removal(ctx: &LeaderContext, command: RemoveAged) -> Option<RemoveAged> {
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
