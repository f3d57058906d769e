//! Has datanodes delete the replicas whose time has come, and the oldest others of a volume that is nearly full.

use std::time::Instant;

use namespace::backup::BackupsRow;
use namespace::repair::Facts;
use namespace::view::ViewError;
use types::StorageId;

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
        let facts = ctx.datanodes.health_facts();
        let block_size = ctx.effective.now().files.block_size.get();
        for location in ctx.datanodes.live_storages() {
            let room = orders.deletion_room(location.storage, DELETES);
            if room > 0 {
                let mut replicas = due.replicas(&state, location.storage, DELETES)?;
                let lacking = lacking_space(&facts, location.storage, block_size);
                if lacking > 0 {
                    replicas.extend(due.oldest(&state, location.storage, (lacking, DELETES))?);
                }
                orders.offer_deletions(location, &replicas, room);
            }
        }
        Ok(Next::Wait)
    }
}

/// Returns the bytes that a volume must free so that writers do not run out of space before the next deletions.
fn lacking_space(facts: &Facts, storage: StorageId, block_size: u64) -> u64 {
    let Some(volume) = facts.members.get(&storage).map(|member| &member.candidate) else { return 0 };
    let reserve = facts.reserves.get(&storage).copied().unwrap_or(0);
    block_size.saturating_mul(2).saturating_add(reserve).saturating_sub(volume.free.get())
}
