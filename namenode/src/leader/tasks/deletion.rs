//! Has datanodes delete the replicas whose time has come.

use std::time::Instant;

use namespace::backup::BackupsRow;
use namespace::view::ViewError;

use super::{BackgroundTask, LOOK, Next, Task, Timer};
use crate::leader::context::Context;
use crate::leader::events::Events;
use crate::leader::grace::time;

/// Deletions that a storage is given at a time.
const DELETES: usize = 256;

pub(super) struct Deletion {
    pub(super) look: Timer,
}

impl Task for Deletion {
    fn kind(&self) -> Option<BackgroundTask> {
        Some(BackgroundTask::Deletion)
    }

    fn runs_while_held(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &Context, _: &mut Events) -> Result<Next, ViewError> {
        if ctx.is_held(self.kind()) {
            ctx.status.orders.take_back_deletions();
            return Ok(Next::Wait);
        }
        if !ctx.may_delete() || !self.look.is_due(LOOK) {
            return Ok(Next::Wait);
        }
        let period = ctx.effective.now().removal.delete_grace;
        let held = ctx.store.state();
        let state = held.snapshot();
        let due = ctx.status.grace.due(period, time(&state)?, BackupsRow::load(&state)?, Instant::now());
        let orders = &ctx.status.orders;
        for location in ctx.datanodes.live_storages() {
            let room = orders.deletion_room(location.storage, DELETES);
            if room > 0 {
                let replicas = due.replicas(&state, location.storage, DELETES)?;
                orders.offer_deletions(location, &replicas, room);
            }
        }
        Ok(Next::Wait)
    }
}
