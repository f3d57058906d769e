//! Adds the existing blocks to the replica index, after an upgrade or a restore has raised the cluster level.

use std::time::Instant;

use namespace::command::{IndexReplicas, Reply};
use namespace::replica_index;
use namespace::view::ViewError;
use tracing::info;

use super::{LeaderTask, NextStep};
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;

/// The number of blocks indexed per command.
const BATCH_SIZE: u32 = 2000;

#[derive(Default)]
pub(super) struct Indexing {
    is_complete: bool,
    paused_until: Option<Instant>,
}

impl LeaderTask for Indexing {
    fn step(&mut self, ctx: &LeaderContext, _: &mut RoundEvents) -> Result<NextStep, ViewError> {
        let started = Instant::now();
        if self.is_complete || ctx.level < replica_index::SINCE || Some(started) < self.paused_until {
            return Ok(NextStep::Wait);
        }
        self.is_complete = replica_index::is_complete(&*ctx.store)?;
        if !self.is_complete
            && ctx.propose(vec![IndexReplicas { limit: BATCH_SIZE }.into()]) == [Ok(Reply::Step { more: false })]
        {
            info!("the replica index is complete");
        }
        // Leave at least half of the apply thread's time to clients.
        self.paused_until = Some(Instant::now() + started.elapsed());
        Ok(NextStep::Wait)
    }
}
