//! Completes the protection of large buckets whose versioning was just enabled.

use std::time::Duration;

use namespace::command::{Reply, SealObjects};
use namespace::version;
use namespace::view::ViewError;

use super::{Next, Task, Timer};
use crate::leader::context::Context;
use crate::leader::events::Events;

const POLL_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Sealing {
    poll: Timer,
    /// The buckets in which objects remain to be sealed.
    buckets: Vec<String>,
}

impl Sealing {
    pub(super) const fn new(poll: Timer) -> Self {
        Self { poll, buckets: Vec::new() }
    }
}

impl Task for Sealing {
    fn step(&mut self, ctx: &Context, _: &mut Events) -> Result<Next, ViewError> {
        if self.poll.is_due(POLL_INTERVAL) {
            self.buckets = version::unsealed_buckets(&ctx.store.state().snapshot())?;
        }
        // After a failure, the next poll finds the bucket again.
        self.buckets.retain(|bucket| {
            let reply = ctx.propose(vec![SealObjects { bucket: bucket.clone() }.into()]).pop();
            matches!(reply, Some(Ok(Reply::Step { more: true })))
        });
        Ok(Next::now_if(!self.buckets.is_empty()))
    }
}
