//! Adds a key of block tokens when the newest is old, or when there is none.

use namespace::command::{AddTokenKey, Command};
use namespace::view::ViewError;
use tracing::{debug, error, info};
use types::token::Secret;

use super::{LOOK, Next, Task, Timer};
use crate::clock::wall_clock;
use crate::leader::context::Context;
use crate::leader::events::Events;
use crate::tokens;

pub(super) struct TokenKeys {
    pub(super) look: Timer,
}

impl Task for TokenKeys {
    fn runs_while_held(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &Context, _: &mut Events) -> Result<Next, ViewError> {
        if self.look.is_due(LOOK)
            && let Some(due) = ctx.datanodes.tokens.due(wall_clock())
        {
            renew(ctx, due);
        }
        Ok(Next::Wait)
    }
}

fn renew(ctx: &Context, tokens::Due { after, unused_since }: tokens::Due) {
    let mut secret = [0; 32];
    if let Err(error) = getrandom::fill(&mut secret) {
        return error!(%error, "cannot generate a block token key: no source of randomness");
    }
    let secret = Secret::from_bytes(secret);
    for outcome in ctx.propose(vec![Command::AddTokenKey(AddTokenKey { secret, after, unused_since })]) {
        match outcome {
            Ok(_) => info!(after, "block token key added"),
            Err(error) => debug!(%error, "cannot add a block token key"),
        }
    }
}
