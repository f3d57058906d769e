//! Removes the expired results of relayed calls.

use namespace::command::ExpireCalls;
use namespace::relay;
use namespace::view::ViewError;

use super::{IntervalTimer, LeaderTask, NextStep, POLL_INTERVAL};
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;

const RESULTS_PER_COMMAND: u32 = 1000;

pub(super) struct CallExpiry {
    timer: IntervalTimer,
    /// The last key that was removed in this term.
    after: Vec<u8>,
    is_busy: bool,
}

impl CallExpiry {
    pub(super) const fn new(timer: IntervalTimer) -> Self {
        Self { timer, after: Vec::new(), is_busy: false }
    }
}

impl LeaderTask for CallExpiry {
    fn step(&mut self, ctx: &LeaderContext, _: &mut RoundEvents) -> Result<NextStep, ViewError> {
        if !std::mem::take(&mut self.is_busy) && !self.timer.is_due(POLL_INTERVAL) {
            return Ok(NextStep::Wait);
        }
        let last = relay::expired(&ctx.store.state().snapshot(), ctx.now(), &self.after, RESULTS_PER_COMMAND)?.pop();
        let command = ExpireCalls { after: self.after.clone(), limit: RESULTS_PER_COMMAND };
        if let Some(last) = last
            && matches!(ctx.propose(vec![command.into()]).first(), Some(Ok(_)))
        {
            self.after = last;
            self.is_busy = true;
        }
        Ok(NextStep::now_if(self.is_busy))
    }
}
