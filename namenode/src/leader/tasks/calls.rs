//! Removes the expired results of relayed calls.

use namespace::command::ExpireCalls;
use namespace::relay;
use namespace::view::ViewError;

use super::{LOOK, Next, Task, Timer};
use crate::clock::wall_clock;
use crate::leader::context::Context;
use crate::leader::events::Events;

const RESULTS_PER_COMMAND: u32 = 1000;

pub(super) struct CallExpiry {
    timer: Timer,
    /// The last key that was removed in this term.
    after: Vec<u8>,
    is_busy: bool,
}

impl CallExpiry {
    pub(super) const fn new(timer: Timer) -> Self {
        Self { timer, after: Vec::new(), is_busy: false }
    }
}

impl Task for CallExpiry {
    fn step(&mut self, ctx: &Context, _: &mut Events) -> Result<Next, ViewError> {
        if !std::mem::take(&mut self.is_busy) && !self.timer.is_due(LOOK) {
            return Ok(Next::Wait);
        }
        let last = relay::expired(&ctx.store.state().snapshot(), wall_clock(), &self.after, RESULTS_PER_COMMAND)?.pop();
        let command = ExpireCalls { after: self.after.clone(), limit: RESULTS_PER_COMMAND };
        if let Some(last) = last
            && matches!(ctx.propose(vec![command.into()]).first(), Some(Ok(_)))
        {
            (self.after, self.is_busy) = (last, true);
        }
        Ok(Next::now_if(self.is_busy))
    }
}
