//! Revokes delegations that are not returned after a recall, and recalls all of them in safe mode.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use namespace::command::RevokeDelegations;
use namespace::delegation;
use namespace::view::ViewError;
use tracing::warn;
use types::InodeId;
use types::deferred::SILENCE;

use super::{Next, Task};
use crate::leader::context::Context;
use crate::leader::events::Events;

/// The time that a holder has which is not silent.
const LONGEST: Duration = Duration::from_secs(30);
/// Sessions in one proposal.
const AT_ONCE: usize = 64;

pub(super) struct Delegations;

impl Task for Delegations {
    /// Readers wait for it.
    fn runs_while_held(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &Context, _: &mut Events) -> Result<Next, ViewError> {
        let (recalls, now) = (&ctx.status.recalls, Instant::now());
        if ctx.safe_mode {
            recalls.recall(&delegation::below(&ctx.store.state().snapshot(), InodeId::ROOT)?, now);
        }
        let mut overdue = BTreeSet::new();
        for (recalled, age) in recalls.open(now) {
            if delegation::holder_of(&*ctx.store, recalled.directory)? != Some(recalled.session) {
                recalls.ended(recalled);
            } else if age >= LONGEST || age.min(ctx.sessions.silence(recalled.session)) >= SILENCE {
                overdue.insert(recalled.session);
            }
        }
        let revoke = |session| {
            warn!(%session, "a client does not return a delegation, and loses the changes that it has not committed");
            RevokeDelegations { session }.into()
        };
        ctx.propose(overdue.into_iter().take(AT_ONCE).map(revoke).collect());
        Ok(Next::Wait)
    }
}
