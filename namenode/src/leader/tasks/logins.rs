//! Removes expired logins.

use std::time::Duration;

use namespace::command::{ExpireLogins, Reply};
use namespace::query;
use namespace::view::ViewError;

use super::{IntervalTimer, LeaderTask, NextStep};
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;

/// The interval between checks. An expired login grants nothing, so its removal is not urgent.
const INTERVAL: Duration = Duration::from_secs(60);
const LOGINS_PER_COMMAND: u32 = 256;

pub(super) struct LoginExpiry {
    timer: IntervalTimer,
    is_busy: bool,
}

impl LoginExpiry {
    pub(super) const fn new(timer: IntervalTimer) -> Self {
        Self { timer, is_busy: false }
    }
}

impl LeaderTask for LoginExpiry {
    fn step(&mut self, ctx: &LeaderContext, _: &mut RoundEvents) -> Result<NextStep, ViewError> {
        let is_due = std::mem::take(&mut self.is_busy) || self.timer.is_due(INTERVAL);
        if is_due && !query::removable_logins(&ctx.store.state().snapshot(), ctx.now(), 1)?.is_empty() {
            let results = ctx.propose(vec![ExpireLogins { limit: LOGINS_PER_COMMAND }.into()]);
            self.is_busy = matches!(results.first(), Some(Ok(Reply::Step { more: true })));
        }
        Ok(NextStep::now_if(self.is_busy))
    }
}
