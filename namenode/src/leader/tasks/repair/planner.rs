//! Turns the plans for blocks and stripes into orders and commands, the most urgent first.

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use namespace::command::{Command, RemoveReplica, RetainReplica};
use namespace::margin::Margin;
use namespace::repair::{self, Liveness, RepairStep, Urgency};
use namespace::row::{BlockRow, BlockState};
use namespace::stripe::Stripe;
use namespace::stripes::{StripeFacts, StripeWork};
use namespace::view::{View, ViewError};
use namespace::{availability, media, query};
use tracing::info;
use types::{BlockId, StripeId};

use super::backlog::RepairBacklog;
use super::copies::{CopyOrder, MediumMoves, order_copy};
use super::last_resort::{LastResort, verify_damaged};
use super::stripes::StripeRepair;
use super::verification::Verifications;
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;
use crate::leader::stripe_orders::order_descriptions;

/// The seed for choosing the targets of copies. Its value is arbitrary.
const SEED: u64 = 0x5ca4_0b1c;
/// The time for which one round serves the backlog.
const BACKLOG_TIME: Duration = Duration::from_millis(30);
/// A failed copy is planned again after this time, unless a scan finds its block earlier.
const RETRY_DELAY: Duration = Duration::from_secs(10);
const MAX_RETRIES: usize = 100_000;
/// The maximum number of blocks with former replicas that are planned at each poll. Scans find the rest.
const MAX_POLLED: usize = 10_000;
/// Lost replicas stay listed until no copy was needed for this time. Their removals would delay the copies.
const REMOVAL_DELAY: Duration = Duration::from_secs(5);

/// The inputs and the commands of one step.
pub(super) struct RepairRound<'a> {
    pub(super) ctx: &'a LeaderContext,
    pub(super) facts: StripeFacts,
    /// Whether blocks are only counted, and not repaired.
    pub(super) is_suspended: bool,
    /// Whether copies that replace lost datanodes are limited to last replicas.
    pub(super) is_braked: bool,
    /// Whether the removal of lost replicas is left to a later survey.
    pub(super) keeps_lost: bool,
    pub(super) commands: Vec<Command>,
    /// The blocks, and the first parity blocks of the stripes, that were planned. Another plan would not see the commands of the first.
    pub(super) planned: BTreeSet<BlockId>,
}

impl RepairRound<'_> {
    fn is_blocked_by_brake(&self, row: &BlockRow, urgency: Urgency) -> bool {
        self.is_braked && urgency.live > 1 && repair::health(row, &self.facts.facts).unreachable > 0
    }
}

#[derive(Default)]
pub(super) struct RepairPlanner {
    pub(super) backlog: RepairBacklog,
    pub(super) last_resort: LastResort,
    /// The last time at which a copy was planned in place of a lost replica.
    replaced_at: Option<Instant>,
    retries: VecDeque<(Instant, BlockId)>,
    /// The blocks with former replicas. They are planned at each poll, because no survey follows a short outage of a datanode.
    with_former: BTreeSet<BlockId>,
    verifications: Verifications,
    stripes: StripeRepair,
    moves: MediumMoves,
}

impl RepairPlanner {
    /// Returns whether copies are still replacing lost replicas.
    pub(super) fn is_replacing(&self) -> bool {
        self.replaced_at.is_some_and(|at| at.elapsed() < REMOVAL_DELAY)
    }

    /// Abandons the orders that are overdue or whose volume is lost, and returns the blocks to plan again.
    pub(super) fn expire(&mut self, ctx: &LeaderContext) -> Vec<BlockId> {
        let facts = ctx.datanodes.repair_facts();
        ctx.status.orders.set_volumes(facts.members.len());
        self.verifications.expire(facts.members.len());
        self.stripes.expire(ctx, &facts);
        let is_alive = |storage| facts.members.get(&storage).is_some_and(|member| member.liveness != Liveness::Dead);
        let mut blocks = ctx.status.orders.abandon(ctx.settings.repair.copy_timeout, is_alive);
        for block in std::mem::take(&mut self.with_former) {
            // The copy may have been ordered before the failure showed. Another volume must not wait until this one is dead.
            ctx.status.orders.withdraw_resumed_copy(block, |target| !availability::is_dependable(target, &facts));
            blocks.push(block);
        }
        blocks
    }

    /// Plans the blocks and stripes that have changed or are due.
    pub(super) fn plan_events(
        &mut self,
        round: &mut RepairRound<'_>,
        events: &mut RoundEvents,
    ) -> Result<(), ViewError> {
        let now = Instant::now();
        for block in &events.failed_copies {
            // The next poll must not shorten the delay.
            self.with_former.remove(block);
        }
        // A further source may let a salvage succeed that has failed before.
        events.retained.iter().for_each(|block| self.last_resort.forget(*block));
        let failed = events.failed_copies.drain(..).take(MAX_RETRIES - self.retries.len());
        self.retries.extend(failed.map(|block| (now + RETRY_DELAY, block)));
        let mut blocks: BTreeSet<BlockId> = &events.under_replicated | &events.changed;
        let due = self.retries.partition_point(|(due, _)| *due <= now);
        blocks.extend(self.retries.drain(..due).map(|(_, block)| block));
        blocks.extend(events.retained.drain(..));
        blocks.extend(self.verifications.advance());
        blocks.extend(self.moves.advance(round.ctx));
        let stripes = self.stripes.advance(round.ctx, std::mem::take(&mut events.stripes));
        // The state is read only now, because rebuilt parity has just been recorded.
        let ctx = round.ctx;
        self.plan_all(round, &ctx.store.state().snapshot(), blocks, stripes)
    }

    /// Orders repairs from the backlog until the queue is full. Returns whether it ran out of time for this step.
    pub(super) fn serve_backlog(&mut self, round: &mut RepairRound<'_>, state: &dyn View) -> Result<bool, ViewError> {
        let deadline = Instant::now() + BACKLOG_TIME;
        while let Some(block) = self.backlog.pop_if(|urgency| !round.is_suspended && round.ctx.may_copy(urgency)) {
            // The block may have been deferred earlier in this round, so allow it to be planned again.
            round.planned.remove(&block);
            self.plan_all(round, state, [block], BTreeSet::new())?;
            if Instant::now() >= deadline {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn plan_all(
        &mut self,
        round: &mut RepairRound<'_>,
        state: &dyn View,
        blocks: impl IntoIterator<Item = BlockId>,
        mut stripes: BTreeSet<StripeId>,
    ) -> Result<(), ViewError> {
        for block in blocks {
            match query::block(state, block)? {
                Some(BlockRow { stripe: Some(stripe), .. }) => drop(stripes.insert(stripe)),
                Some(row) => self.plan_block(round, block, &row),
                None => {}
            }
        }
        for id in stripes {
            match Stripe::load(state, id)? {
                Some(stripe) => drop(self.plan_stripe(round, &stripe)),
                None => self.stripes.forget(round.ctx, id),
            }
        }
        Ok(())
    }

    /// Returns whether a repair may be ordered now. Otherwise it joins the backlog.
    fn admit(&mut self, ctx: &LeaderContext, block: BlockId, urgency: Urgency) -> bool {
        let is_admitted = ctx.may_copy(urgency) && !self.backlog.has_more_urgent(urgency);
        if !is_admitted {
            self.backlog.push(urgency, block);
        }
        is_admitted
    }

    /// Orders the copy or the move that a replicated block needs, or adds a removal to the round.
    pub(super) fn plan_block(&mut self, round: &mut RepairRound<'_>, block: BlockId, row: &BlockRow) {
        let ctx = round.ctx;
        let facts = &round.facts.facts;
        if round.is_suspended || !round.planned.insert(block) {
            return;
        }
        if row.former.is_some() && self.with_former.len() < MAX_POLLED {
            self.with_former.insert(block);
        }
        if ctx.status.orders.is_copying(block) {
            if repair::health(row, facts).short() {
                ctx.status.orders.expedite(block, Urgency::from_margin(availability::margin(row, facts)));
            }
            return;
        }
        let mut planned = repair::plan(block, row, facts, SEED);
        let has_last_resort = !row.bad.is_empty() || (row.former.is_some() && row.state == BlockState::Committed);
        if has_last_resort && repair::health(row, facts).missing() && self.last_resort.begin(block) {
            verify_damaged(ctx, block, row, facts);
            let in_place = || repair::salvage_in_place(row, facts).filter(|_| ctx.level >= RetainReplica::SINCE);
            let salvage = repair::salvage(block, row, facts, SEED).or_else(in_place);
            planned = salvage.map(|step| (Urgency::from_margin(Margin::LOST), step));
        }
        let Some((urgency, work)) = planned else {
            if let Some(step) = media::plan(block, row, facts, SEED) {
                self.moves.order(ctx, &step, row, facts);
            }
            return;
        };
        match work {
            RepairStep::Copy { .. } if round.is_blocked_by_brake(row, urgency) || !self.admit(ctx, block, urgency) => {}
            RepairStep::Copy { sources, target } => {
                if sources.len() < row.replicas.len() {
                    self.replaced_at = Some(Instant::now());
                }
                order_copy(
                    ctx,
                    &CopyOrder { block, row, sources: &sources, target, urgency, rate: 0, reads: 1 },
                    facts,
                );
            }
            RepairStep::RemoveExcess { .. } | RepairStep::DropBad { .. } if !ctx.may_delete() => {}
            RepairStep::RemoveExcess { replica } if round.keeps_lost && facts.live(&replica).is_none() => {}
            RepairStep::RemoveExcess { replica }
                if repair::to_verify(row, facts, replica).is_some_and(|remaining| {
                    !self.verifications.confirm(&ctx.status.orders, block, row, &remaining)
                }) => {}
            RepairStep::RemoveExcess { replica } | RepairStep::DropBad { replica } => {
                info!(%block, storage = %replica.storage, "replica is no longer needed");
                round
                    .commands
                    .push(RemoveReplica { block, generation: row.generation, storage: replica.storage }.into());
            }
        }
    }

    pub(super) fn plan_stripe(&mut self, round: &mut RepairRound<'_>, stripe: &Stripe) -> StripeWork {
        let work = namespace::stripes::plan(stripe, &round.facts);
        let ctx = round.ctx;
        let facts = &round.facts.facts;
        // The rows of a stripe that was just adopted do not list its replicas yet.
        if round.is_suspended || ctx.status.restore.is_reconciling() || !round.planned.insert(stripe.id.parity_block(0))
        {
            return work;
        }
        if round.facts.describes && stripe.live_members().next().is_some() {
            order_descriptions(ctx, stripe, facts);
        }
        if stripe.blocks().any(|(_, row)| round.is_blocked_by_brake(row, work.urgency))
            || (work.has_steps() && !self.admit(ctx, stripe.id.parity_block(0), work.urgency))
        {
            return work;
        }
        let has_damage = stripe.blocks().any(|(_, row)| !row.bad.is_empty());
        let try_salvage = has_damage && work.urgency.live <= 1 && self.last_resort.begin(stripe.id.parity_block(0));
        if try_salvage {
            stripe.blocks().for_each(|(block, row)| verify_damaged(ctx, *block, row, facts));
        }
        let commands = self.stripes.execute(ctx, &mut self.verifications, (stripe, &work), try_salvage, facts);
        round.commands.extend(commands);
        work
    }
}
