//! Removes items of the trash whose time is over.

use namespace::command::{Command, EmptyTrash, ExpireTrash, Reply};
use namespace::view::ViewError;
use namespace::{Caller, QueryError, SOFT_DELETED_UID, query};

use super::{BackgroundTask, LOOK, Next, Task, Timer};
use crate::clock::wall_clock;
use crate::leader::context::Context;
use crate::leader::events::Events;
use crate::leader::grace::time;

/// Items that one command removes. Each may change the sums of the trash, and nothing else that is large.
const ITEMS: u32 = 500;
/// Items that one proposal removes before their time.
const EARLY: usize = 500;

pub(super) struct Trash {
    pub(super) look: Timer,
    pub(super) pending: bool,
}

impl Task for Trash {
    fn kind(&self) -> Option<BackgroundTask> {
        Some(BackgroundTask::Trash)
    }

    fn step(&mut self, ctx: &Context, _: &mut Events) -> Result<Next, ViewError> {
        if self.look.is_due(LOOK) {
            self.pending |= query::trash_is_due(&ctx.store.state().snapshot(), wall_clock())?;
            end_undeletion(ctx)?;
        }
        self.pending = self.pending && remove(ctx);
        Ok(Next::now_if(self.pending))
    }
}

/// Removes one step of what is due. True: there is more.
fn remove(ctx: &Context) -> bool {
    let step = Command::ExpireTrash(ExpireTrash { limit: ITEMS });
    let Some(Ok(Reply::Step { more })) = ctx.propose(vec![step]).into_iter().next() else { return false };
    ctx.status.counters.done(BackgroundTask::Trash, 1);
    ctx.status.counters.left(BackgroundTask::Trash, usize::from(more));
    more
}

/// Ends the time in which removed files can be restored, for those that have waited for the present grace period: it was
/// longer when they were removed.
fn end_undeletion(ctx: &Context) -> Result<(), ViewError> {
    let grace = ctx.effective.now().removal.delete_grace;
    let time = time(&ctx.store.state().snapshot())?;
    // The first were removed first.
    let over = |limit| -> Result<Vec<Command>, ViewError> {
        let items =
            match query::trash(&ctx.store.state().snapshot(), Caller::SYSTEM, Some(SOFT_DELETED_UID), None, limit) {
                Ok((items, _)) => items,
                Err(QueryError::View(error)) => return Err(error),
                Err(QueryError::Refused(_)) => Vec::new(),
            };
        let over = items.into_iter().take_while(|item| item.row.removed.saturating_add(grace) <= time);
        Ok(over.map(|item| EmptyTrash { uid: SOFT_DELETED_UID, item: Some(item.item), limit: 1 }.into()).collect())
    };
    if !over(1)?.is_empty() {
        ctx.propose(over(EARLY)?);
    }
    Ok(())
}
