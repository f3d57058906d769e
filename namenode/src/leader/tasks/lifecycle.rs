//! Applies the lifecycle rules of buckets. Objects that a walk misses, or that are lost with its leader, are found by the next one.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use namespace::Error;
use namespace::command::{ExpireObjects, Reply};
use namespace::version::LifecycleWalk;
use namespace::view::ViewError;
use tracing::{debug, info, warn};

use super::{BackgroundTask, LeaderTask, NextStep};
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;

/// The pause after a walk is at least this many times as long as the walk, and at least `MIN_PAUSE`.
const PAUSE_FACTOR: u32 = 10;
const MIN_PAUSE: Duration = Duration::from_millis(100);
/// The maximum number of buckets that a walk reports as blocked.
const MAX_BLOCKED: usize = 10;

pub(super) struct Lifecycle {
    /// The time at which the current walk began, or at which the next one is due.
    start: Instant,
    walk: LifecycleWalk,
    /// A command that waits for the return of delegations.
    waiting: Option<ExpireObjects>,
    /// The numbers of objects that the current walk has removed or transitioned, and could not remove.
    removed: u64,
    refused: u64,
    /// The first buckets with objects that the current walk could not remove.
    blocked: BTreeSet<String>,
}

impl Lifecycle {
    pub(super) fn new(start: Instant) -> Self {
        Self { start, walk: LifecycleWalk::default(), waiting: None, removed: 0, refused: 0, blocked: BTreeSet::new() }
    }

    fn expire(&mut self, ctx: &LeaderContext, command: ExpireObjects) {
        match ctx.propose(vec![command.clone().into()]).pop() {
            Some(Ok(Reply::Expired { removed, refused })) => {
                self.removed += u64::from(removed);
                self.refused += u64::from(refused);
                ctx.status.counters.record_done(BackgroundTask::Lifecycle, removed as usize);
                if refused > 0 && self.blocked.len() < MAX_BLOCKED {
                    self.blocked.insert(command.bucket);
                }
            }
            Some(Err(Error::Delegated { delegations })) => {
                ctx.status.recalls.recall(&delegations, ctx.sessions.clock.now());
                self.waiting = Some(command);
            }
            outcome => debug!(?outcome, bucket = command.bucket, "cannot expire objects"),
        }
    }

    fn finish(&mut self, ctx: &LeaderContext) {
        let took = self.start.elapsed();
        if self.removed > 0 {
            info!(count = self.removed, ?took, "lifecycle rules removed objects or changed their class");
        }
        if self.refused > 0 {
            warn!(count = self.refused, buckets = ?self.blocked, "expired objects cannot be removed with the rights of their bucket's owner");
            ctx.status.counters.record_failure(BackgroundTask::Lifecycle);
        }
        ctx.status.counters.set_remaining(BackgroundTask::Lifecycle, self.refused as usize);
        ctx.status.counters.set_blocked(BackgroundTask::Lifecycle, self.blocked.iter().cloned().collect());
        let pause = ctx.settings.removal.ttl_interval.max(took.saturating_mul(PAUSE_FACTOR)).max(MIN_PAUSE);
        *self = Self::new(Instant::now() + pause);
    }
}

impl LeaderTask for Lifecycle {
    fn kind(&self) -> Option<BackgroundTask> {
        Some(BackgroundTask::Lifecycle)
    }

    fn expires_data(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &LeaderContext, _: &mut RoundEvents) -> Result<NextStep, ViewError> {
        if let Some(waiting) = self.waiting.take() {
            self.expire(ctx, waiting);
            return Ok(NextStep::Wait);
        }
        if self.walk == LifecycleWalk::default() {
            if Instant::now() < self.start {
                return Ok(NextStep::Wait);
            }
            self.start = Instant::now();
        }
        let page = self.walk.step(&ctx.store.state().snapshot(), ctx.now())?;
        let Some((bucket, objects)) = page else {
            self.finish(ctx);
            return Ok(NextStep::Wait);
        };
        if !objects.is_empty() {
            self.expire(ctx, ExpireObjects { bucket, objects, keep_nanos: ctx.delete_grace() });
        }
        Ok(NextStep::Now)
    }
}
