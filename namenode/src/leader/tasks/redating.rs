//! Corrects the rows that have times in the future, after an operator has set the time back.

use namespace::command::RedateRows;
use namespace::rewind;
use namespace::view::ViewError;

use super::{LeaderTask, NextStep};
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;

const ROWS_PER_COMMAND: u32 = 1000;

/// The task is created again after each rewind.
#[derive(Default)]
pub(super) struct Redating {
    is_done: bool,
}

impl LeaderTask for Redating {
    fn runs_while_suspended(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &LeaderContext, _: &mut RoundEvents) -> Result<NextStep, ViewError> {
        self.is_done = self.is_done || !rewind::is_redating(&ctx.store.state().snapshot())?;
        if self.is_done {
            return Ok(NextStep::Wait);
        }
        let results = ctx.propose(vec![RedateRows { limit: ROWS_PER_COMMAND, grace_nanos: ctx.delete_grace() }.into()]);
        Ok(NextStep::now_if(matches!(results.first(), Some(Ok(_)))))
    }
}
