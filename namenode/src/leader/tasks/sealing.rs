//! Completes the protection of large buckets whose versioning was just enabled.

use std::time::Duration;

use namespace::command::{Reply, SealObjects};
use namespace::version;
use namespace::view::ViewError;

use super::{IntervalTimer, LeaderTask, NextStep};
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;

const POLL_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Sealing {
    poll: IntervalTimer,
    /// The buckets in which objects remain to be sealed.
    buckets: Vec<String>,
}

impl Sealing {
    pub(super) const fn new(poll: IntervalTimer) -> Self {
        Self { poll, buckets: Vec::new() }
    }
}

impl LeaderTask for Sealing {
    fn step(&mut self, ctx: &LeaderContext, _: &mut RoundEvents) -> Result<NextStep, ViewError> {
        if self.poll.is_due(POLL_INTERVAL) {
            self.buckets = version::unsealed_buckets(&ctx.store.state().snapshot())?;
        }
        // After a failure, the next poll finds the bucket again.
        self.buckets.retain(|bucket| {
            let reply = ctx.propose(vec![SealObjects { bucket: bucket.clone() }.into()]).pop();
            matches!(reply, Some(Ok(Reply::Step { more: true })))
        });
        Ok(NextStep::now_if(!self.buckets.is_empty()))
    }
}
