//! Deletes the events that exceed the retention of their change feeds, reports the results of ended transfers, and starts copied
//! notification rules after a failover.

use namespace::command::{Reply, TrimFeeds};
use namespace::feed;
use namespace::view::ViewError;
use types::ByteSize;

use super::{IntervalTimer, LeaderTask, NextStep, POLL_INTERVAL};
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;

const EVENTS_PER_COMMAND: u32 = 4096;

pub(super) struct FeedRetentionTask {
    timer: IntervalTimer,
    space: ByteSize,
    is_busy: bool,
}

impl FeedRetentionTask {
    pub(super) const fn new(timer: IntervalTimer, space: ByteSize) -> Self {
        Self { timer, space, is_busy: false }
    }
}

impl LeaderTask for FeedRetentionTask {
    fn step(&mut self, ctx: &LeaderContext, _: &mut RoundEvents) -> Result<NextStep, ViewError> {
        let is_due = std::mem::take(&mut self.is_busy) || self.timer.is_due(POLL_INTERVAL);
        if is_due && feed::needs_upkeep(&ctx.store.state().snapshot(), self.space, ctx.now())? {
            let results = ctx.propose(vec![TrimFeeds { limit: EVENTS_PER_COMMAND, space: self.space }.into()]);
            self.is_busy = matches!(results.first(), Some(Ok(Reply::Step { more: true })));
        }
        Ok(NextStep::now_if(self.is_busy))
    }
}
