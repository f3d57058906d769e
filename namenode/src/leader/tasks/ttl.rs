//! Removes files that are older than their directory allows. What is refused, or lost with its leader, is found by the next walk.

use std::time::{Duration, Instant};

use namespace::Error;
use namespace::command::RemoveAged;
use namespace::ttl::Walk;
use namespace::view::ViewError;
use tracing::{debug, info};

use super::{BackgroundTask, Next, Task};
use crate::clock::wall_clock;
use crate::leader::context::Context;
use crate::leader::events::Events;

/// Entries looked at in one go; one command removes what of them is too old.
const PAGE: usize = 1000;
/// A walk takes at most this part of the time, however much there is to look at.
const SHARE: u32 = 10;
/// Between two walks, whatever the settings say.
const SHORTEST: Duration = Duration::from_millis(100);

/// A walk over what can grow old, or the pause after it.
pub(super) struct Ttl {
    due: Instant,
    running: Option<Running>,
    /// A removal that waits for the return of delegations.
    waiting: Option<RemoveAged>,
}

struct Running {
    started: Instant,
    walk: Walk,
    removed: usize,
}

impl Ttl {
    pub(super) const fn new(now: Instant) -> Self {
        Self { due: now, running: None, waiting: None }
    }
}

impl Task for Ttl {
    fn kind(&self) -> Option<BackgroundTask> {
        Some(BackgroundTask::Ttl)
    }

    /// Looks at one more page of what can grow old.
    fn step(&mut self, ctx: &Context, _: &mut Events) -> Result<Next, ViewError> {
        if let Some(waiting) = self.waiting.take() {
            self.waiting = remove(ctx, waiting);
            return Ok(Next::Wait);
        }
        let now = Instant::now();
        if self.running.is_none() && now >= self.due {
            self.running = Some(Running { started: now, walk: Walk::default(), removed: 0 });
        }
        let Some(running) = &mut self.running else { return Ok(Next::Wait) };
        let step = running.walk.step(&ctx.store.state().snapshot(), wall_clock(), PAGE)?;
        if !step.aged.is_empty() {
            running.removed += step.aged.len();
            ctx.status.counters.done(BackgroundTask::Ttl, step.aged.len());
            self.waiting = remove(ctx, RemoveAged { aged: step.aged });
        }
        if step.over {
            let took = running.started.elapsed();
            if running.removed > 0 {
                info!(count = running.removed, ?took, "expired entries removed");
            }
            self.due = Instant::now() + ctx.settings.removal.ttl_interval.max(took.saturating_mul(SHARE)).max(SHORTEST);
            self.running = None;
        }
        Ok(Next::now_if(self.running.is_some()))
    }
}

/// Returns the command if it has to be repeated.
fn remove(ctx: &Context, command: RemoveAged) -> Option<RemoveAged> {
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
