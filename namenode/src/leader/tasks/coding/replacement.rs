//! The replacement of several retiring stripes by new ones. The old stripes protect their members until the new ones are committed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use namespace::repair::ClusterFacts;
use namespace::stripe::Stripe;
use namespace::stripes::{self, StripePlan};
use namespace::view::{View, ViewError};
use types::{BlockId, StripeId};

use crate::clock::system_time;
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;
use crate::leader::successions::Succession;

/// The maximum number of stripes that one command retires.
const BATCH: usize = 8;
/// The maximum number of concurrent replacements.
pub(super) const MAX_RUNNING: usize = 8;

pub(super) type ReplacementId = u64;

pub(super) struct Replacement {
    retiring: Vec<StripeId>,
    /// The members of the new stripes. The other live members get their replicas back.
    covered: Arc<BTreeSet<BlockId>>,
    checked_stripes: Vec<Stripe>,
    unchecked: usize,
    /// The deadline, or `None` while stripes are being coded, because those have their own.
    deadline: Option<Instant>,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum ReplacementState {
    Waiting,
    Ready,
    Failed,
}

/// Returns the next batch of retiring stripes, if one is due. An operator who reclaims space does not wait for a full batch.
pub(super) fn take_offers(ctx: &LeaderContext) -> Vec<StripeId> {
    let interval = ctx.settings.coding.coding_interval;
    let is_awaited = ctx.status.grace.reclaimed().is_some_and(|request| ctx.now().since(request) < interval);
    ctx.status.successions.take(BATCH, if is_awaited { Duration::ZERO } else { interval })
}

impl Replacement {
    /// Plans the successors of the offered stripes. A stripe with no member in any successor is left to repair.
    pub(super) fn plan(
        ctx: &LeaderContext,
        offered: Vec<StripeId>,
        facts: &ClusterFacts,
        events: &mut RoundEvents,
    ) -> Result<Option<(Self, Vec<StripePlan>)>, ViewError> {
        let mut stripes = Vec::new();
        for id in offered {
            match Stripe::load(&ctx.store.state().snapshot(), id)? {
                Some(stripe) => stripes.push(stripe),
                None => ctx.status.successions.forget(id),
            }
        }
        let plans = stripes::successors(&stripes, facts, system_time().nanos());
        let covered: Arc<BTreeSet<BlockId>> = Arc::new(plans.iter().flat_map(|plan| plan.members.concat()).collect());
        let mut retiring = Vec::new();
        for stripe in &stripes {
            let has_successor = stripe.members().any(|(block, _)| covered.contains(block));
            let succession =
                if has_successor { Succession::Running(Arc::clone(&covered)) } else { Succession::Declined };
            notify_repair(ctx, stripe.id, succession, events);
            retiring.extend(has_successor.then_some(stripe.id));
        }
        let replacement =
            Self { retiring, covered, checked_stripes: Vec::new(), unchecked: plans.len(), deadline: None };
        Ok((!plans.is_empty()).then_some((replacement, plans)))
    }

    pub(super) fn retiring(&self) -> &[StripeId] {
        &self.retiring
    }

    pub(super) fn checked_stripes(&self) -> &[Stripe] {
        &self.checked_stripes
    }

    pub(super) fn add_checked(&mut self, ctx: &LeaderContext, stripe: Stripe) {
        self.checked_stripes.push(stripe);
        self.unchecked -= 1;
        if self.unchecked == 0 {
            self.deadline = Some(Instant::now() + ctx.settings.repair.copy_timeout);
        }
    }

    pub(super) fn fail(&mut self) {
        self.deadline = Some(Instant::now());
    }

    pub(super) fn state(&self, state: &dyn View, facts: &ClusterFacts) -> Result<ReplacementState, ViewError> {
        match self.deadline {
            None => return Ok(ReplacementState::Waiting),
            Some(deadline) if Instant::now() >= deadline => return Ok(ReplacementState::Failed),
            Some(_) => {}
        }
        for id in &self.retiring {
            let Some(stripe) = Stripe::load(state, *id)? else { return Ok(ReplacementState::Failed) };
            if !stripes::has_replicas(&stripe, &self.covered, facts) {
                return Ok(ReplacementState::Waiting);
            }
        }
        Ok(ReplacementState::Ready)
    }

    /// Forgets the retired stripes, or leaves them to repair.
    pub(super) fn end(self, ctx: &LeaderContext, is_committed: bool, events: &mut RoundEvents) {
        for id in self.retiring {
            if is_committed {
                ctx.status.successions.forget(id);
            } else {
                notify_repair(ctx, id, Succession::Declined, events);
            }
        }
    }
}

/// Records the progress of a stripe, and makes repair plan it again in this round.
fn notify_repair(ctx: &LeaderContext, stripe: StripeId, succession: Succession, events: &mut RoundEvents) {
    ctx.status.successions.set(stripe, succession);
    events.changed.insert(stripe.parity_block(0));
}
