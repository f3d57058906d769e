//! Removes expired items from the trash.

use namespace::command::{Command, EmptyTrash, ExpireTrash, Reply};
use namespace::view::ViewError;
use namespace::{AccessContext, QueryError, SOFT_DELETED_UID, query};

use super::{BackgroundTask, IntervalTimer, LeaderTask, NextStep, POLL_INTERVAL};
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;
use crate::leader::grace::time;

/// The maximum number of items that one command removes. Each one is cheap: it updates little more than the usage of
/// the trash.
const BATCH_SIZE: u32 = 500;
/// The maximum number of soft-deleted items that one proposal removes early.
const EARLY_BATCH_SIZE: usize = 500;

pub(super) struct TrashExpiry {
    pub(super) poll: IntervalTimer,
    pub(super) pending: bool,
}

impl LeaderTask for TrashExpiry {
    fn kind(&self) -> Option<BackgroundTask> {
        Some(BackgroundTask::Trash)
    }

    fn expires_data(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &LeaderContext, _: &mut RoundEvents) -> Result<NextStep, ViewError> {
        if self.poll.is_due(POLL_INTERVAL) {
            self.pending |= query::trash_is_due(&ctx.store.state().snapshot(), ctx.now())?;
            purge_soft_deleted(ctx)?;
        }
        self.pending = self.pending && remove_expired_items(ctx);
        Ok(NextStep::now_if(self.pending))
    }
}

/// Removes one batch of expired items. Returns whether more are due.
fn remove_expired_items(ctx: &LeaderContext) -> bool {
    let step = Command::ExpireTrash(ExpireTrash { limit: BATCH_SIZE });
    let Some(Ok(Reply::Step { more })) = ctx.propose(vec![step]).into_iter().next() else { return false };
    ctx.status.counters.record_done(BackgroundTask::Trash, 1);
    ctx.status.counters.set_remaining(BackgroundTask::Trash, usize::from(more));
    more
}

/// Purges soft-deleted files for which the current grace period has elapsed, although it was longer at their removal.
fn purge_soft_deleted(ctx: &LeaderContext) -> Result<(), ViewError> {
    let grace = ctx.effective.current().removal.delete_grace;
    let time = time(&ctx.store.state().snapshot(), ctx.now())?;
    // Items are listed in order of removal.
    let purge_commands = |limit| -> Result<Vec<Command>, ViewError> {
        let items = match query::trash(
            &ctx.store.state().snapshot(),
            AccessContext::SYSTEM,
            Some(SOFT_DELETED_UID),
            None,
            limit,
        ) {
            Ok((items, _)) => items,
            Err(QueryError::View(error)) => return Err(error),
            Err(QueryError::Refused(_)) => Vec::new(),
        };
        let expired_items = items.into_iter().take_while(|item| item.row.removed.saturating_add(grace) <= time);
        Ok(expired_items
            .map(|item| EmptyTrash { uid: SOFT_DELETED_UID, item: Some(item.item), limit: 1 }.into())
            .collect())
    };
    if !purge_commands(1)?.is_empty() {
        ctx.propose(purge_commands(EARLY_BATCH_SIZE)?);
    }
    Ok(())
}
