//! Rotates the key that signs block tokens, and creates the first one.

use namespace::command::{AddTokenKey, Command};
use namespace::view::ViewError;
use tracing::{debug, error, info};
use types::token::Secret;

use super::{IntervalTimer, LeaderTask, NextStep, POLL_INTERVAL};
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;
use crate::tokens;

pub(super) struct TokenKeys {
    pub(super) poll: IntervalTimer,
}

impl LeaderTask for TokenKeys {
    fn runs_while_suspended(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &LeaderContext, _: &mut RoundEvents) -> Result<NextStep, ViewError> {
        if self.poll.is_due(POLL_INTERVAL)
            && let Some(rotation) = ctx.datanodes.tokens.due(ctx.now())
        {
            rotate_key(ctx, rotation);
        }
        Ok(NextStep::Wait)
    }
}

fn rotate_key(ctx: &LeaderContext, tokens::KeyRotation { after, unused_since }: tokens::KeyRotation) {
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
