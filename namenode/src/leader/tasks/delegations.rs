//! Revokes delegations and write journals that are not returned after a recall, and recalls all of them in safe mode. Delegations are also
//! recalled when the policy for new files changes.

use std::collections::BTreeSet;
use std::time::Duration;

use namespace::command::{CloseJournal, RevokeDelegations};
use namespace::policy::{self, Policy};
use namespace::view::ViewError;
use namespace::{delegation, journal, lock, query};
use tracing::warn;
use types::deferred::SILENCE;
use types::{ByteSize, InodeId, Timestamp};

use super::{LeaderTask, NextStep};
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;

/// How long a responsive holder may take to return a delegation.
const RECALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of sessions or journals in one proposal.
const BATCH_SIZE: usize = 64;

#[derive(Default)]
pub(super) struct Delegations {
    /// The replication and the block size of the last round. Each grant contains them.
    layout: Option<(u8, ByteSize)>,
}

impl Delegations {
    /// Returns the time until which grants may have an outdated layout, once after each change.
    fn outdated_until(&mut self, ctx: &LeaderContext) -> Result<Option<Timestamp>, ViewError> {
        let settings = ctx.effective.current();
        let layout = (settings.files.replication, settings.files.block_size);
        match self.layout.replace(layout) {
            Some(previous) if previous == layout => Ok(None),
            Some(_) => query::time(&*ctx.store).map(Some),
            // The previous leader may not have finished its recalls.
            None => {
                let set = policy::set(&*ctx.store)?.into_iter();
                let layout_policies =
                    set.filter(|value| matches!(value.policy, Policy::Replication | Policy::BlockSize));
                Ok(layout_policies.filter_map(|value| value.since).max())
            }
        }
    }
}

impl LeaderTask for Delegations {
    /// Returns `true`, because readers are blocked until delegations are returned.
    fn runs_while_suspended(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &LeaderContext, _: &mut RoundEvents) -> Result<NextStep, ViewError> {
        ctx.status.unanswered_recalls.remove_answered(|inode| lock::delegate_of(&*ctx.store, inode))?;
        let recalls = &ctx.status.recalls;
        let now = ctx.sessions.clock.now();
        if ctx.safe_mode {
            recalls.recall(&delegation::below(&ctx.store.state().snapshot(), InodeId::ROOT)?, now);
            recalls.recall(&journal::all(&ctx.store.state().snapshot())?, now);
        }
        if let Some(time) = self.outdated_until(ctx)? {
            recalls.recall(&delegation::granted_until(&ctx.store.state().snapshot(), time)?, now);
        }
        let mut overdue = BTreeSet::new();
        let mut journals = Vec::new();
        for (recalled, age) in recalls.open(now) {
            let journal = journal::journal_of(&*ctx.store, recalled.directory)?;
            let holder = match journal {
                Some(journal) => journal.writer(),
                None => delegation::holder_of(&*ctx.store, recalled.directory)?,
            };
            if holder != Some(recalled.session) {
                recalls.ended(recalled);
            } else if age >= RECALL_TIMEOUT || age.min(ctx.sessions.idle_time(recalled.session)) >= SILENCE {
                match journal {
                    Some(journal) => journals.push(journal.block),
                    None => drop(overdue.insert(recalled.session)),
                }
            }
        }
        let recover = |block| {
            warn!(%block, "a client does not close a write journal; recovering it");
            CloseJournal { block, replay: true }.into()
        };
        ctx.propose(journals.into_iter().take(BATCH_SIZE).map(recover).collect());
        let revoke = |session| {
            warn!(%session, "a client does not return a delegation; revoking it discards its uncommitted changes");
            RevokeDelegations { session }.into()
        };
        ctx.propose(overdue.into_iter().take(BATCH_SIZE).map(revoke).collect());
        Ok(NextStep::Wait)
    }
}
