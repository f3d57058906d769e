//! Turns replicated blocks into stripes.
//!
//! A pass over the blocks plans stripes. For each, the leader allocates the parity blocks, one datanode computes them, and another one
//! checks them. Only then is the stripe committed, and its surplus replicas are removed.
//!
//! 1. Work in progress is known to this leader only. Its session ends with it, and frees the parity that was not committed.
//! 2. Wrong parity pauses the task, because the cause is a fault of a machine or of the program.
//! 3. Stripes that replace retiring ones are committed together, in one command with the retirement.
//! 4. The pass waits for the stripes that it has planned, so memory is bounded.

mod pass;
mod replacement;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use namespace::candidates::WorkCandidates;
use namespace::command::{CommitStripes, TrimStripe};
use namespace::query;
use namespace::repair::ClusterFacts;
use namespace::row::{BlockLocation, BlockRow, BlockState};
use namespace::stripe::{CAUCHY_MATRIX, Column, Stripe, parity_length};
use namespace::stripes::{self, StripePlan, StripeStep};
use namespace::view::{View, ViewError};
use tracing::{debug, error, info, warn};
use types::{StripeId, Timestamp};

use super::{BackgroundTask, IntervalTimer, LeaderTask, NextStep, POLL_INTERVAL, STEP_TIME};
use crate::clock::system_time;
use crate::leader::context::LeaderContext;
use crate::leader::events::{RoundEvents, StripeResult};
use crate::leader::session::LeaderSession;
use crate::leader::stripe_orders::{
    MAX_RUNNING, checker, deadline, max_running_stripes, order_descriptions, pause_for_wrong_parity,
};
use crate::wire::{self, StripeFailure};
use pass::CodingPass;
use replacement::{Replacement, ReplacementId, ReplacementState};

/// The pause after a full pass, as a multiple of its work time. The passes in between read only candidates.
const IDLE_FACTOR: u32 = 20;
/// How long the check of a new stripe counts as a verification of its home replicas.
const DESCRIPTION_TIMEOUT: Duration = Duration::from_secs(30);

/// The background task that erasure-codes blocks.
pub(super) struct Coding {
    due: Instant,
    full_pass_due: Instant,
    pass: Option<CodingPass>,
    planned: VecDeque<(StripePlan, Option<ReplacementId>)>,
    session: LeaderSession,
    running: BTreeMap<StripeId, Conversion>,
    replacements: BTreeMap<ReplacementId, Replacement>,
    next_replacement: ReplacementId,
    /// Committed stripes whose surplus replicas are removed once their parity is described, with the time at which repair takes over.
    untrimmed: BTreeMap<StripeId, Instant>,
    /// The stripes in `untrimmed` that have received a description.
    described: BTreeSet<StripeId>,
    /// The datanode results that have not been processed yet.
    results: BTreeMap<StripeId, StripeResult>,
    poll: IntervalTimer,
}

/// A stripe that is not committed yet. It is being encoded while it has no checksums, and checked afterwards.
struct Conversion {
    /// Each block lists only the replica at its home.
    stripe: Stripe,
    replacement: Option<ReplacementId>,
    /// The volume whose datanode has the current order.
    worker: BlockLocation,
    deadline: Instant,
}

impl LeaderTask for Coding {
    fn kind(&self) -> Option<BackgroundTask> {
        Some(BackgroundTask::Coding)
    }

    fn runs_while_suspended(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &LeaderContext, events: &mut RoundEvents) -> Result<NextStep, ViewError> {
        // After a restore, blocks may still be found to have a stripe.
        if ctx.is_suspended(self.kind()) || ctx.status.restore.is_reconciling() {
            self.stop(ctx);
            return Ok(NextStep::Wait);
        }
        self.trim_described(ctx, events)?;
        if self.pass.is_none() && Instant::now() >= self.due {
            // The pass computes the ages of blocks from the same time.
            let candidates = ctx.status.candidates.take_blocks(ctx.datanodes.health_facts().now);
            self.pass = Some(CodingPass::new((Instant::now() < self.full_pass_due).then_some(candidates)));
        }
        let offered = if self.can_start_replacement() { replacement::take_offers(ctx) } else { Vec::new() };
        if self.pass.is_none() && self.is_idle() && offered.is_empty() {
            return Ok(NextStep::now_if(!self.described.is_empty()));
        }
        let facts = ctx.datanodes.health_facts();
        if let Some((replacement, plans)) = Replacement::plan(ctx, offered, &facts, events)? {
            self.next_replacement += 1;
            self.replacements.insert(self.next_replacement, replacement);
            self.planned.extend(plans.into_iter().map(|plan| (plan, Some(self.next_replacement))));
        }
        // Results come before the timeouts, so that a stripe which has just finished is not abandoned. Both free the slots in which
        // the stripes that the scan plans then begin.
        self.take_results(ctx, events, &facts)?;
        self.expire(ctx, &facts);
        let is_scanning = self.scan(ctx, &facts)?;
        let can_begin = self.begin_planned(ctx, &facts)?;
        self.end_replacements(ctx, &facts, events)?;
        self.session.maintain(ctx, self.is_idle());
        // Replacements may follow each other without a gap.
        let is_converting = self.planned.iter().any(|(_, replacement)| replacement.is_none())
            || self.running.values().any(|running| running.replacement.is_none());
        if let Some(pass) = self.pass.take_if(|pass| !is_converting && pass.is_complete()) {
            self.end_pass(ctx, pass);
        }
        self.report(ctx);
        Ok(NextStep::now_if(is_scanning || can_begin || !self.results.is_empty() || !self.described.is_empty()))
    }
}

impl Coding {
    pub(super) fn new(due: Instant) -> Self {
        let session = LeaderSession::new("erasure coding of the leading namenode");
        let (planned, running, replacements) = Default::default();
        Self {
            due,
            full_pass_due: due,
            pass: None,
            planned,
            session,
            running,
            replacements,
            next_replacement: 0,
            untrimmed: BTreeMap::new(),
            described: BTreeSet::new(),
            results: BTreeMap::new(),
            poll: IntervalTimer(Instant::now()),
        }
    }

    fn end_pass(&mut self, ctx: &LeaderContext, pass: CodingPass) {
        let now = Instant::now();
        let next_full_pass = now + pass.work_time().saturating_mul(IDLE_FACTOR);
        let blocks = pass.leftovers.iter().map(|block| (Timestamp::EPOCH, *block)).collect();
        ctx.status.candidates.add(WorkCandidates { blocks, ..WorkCandidates::default() });
        self.due = now + ctx.settings.coding.coding_interval;
        if pass.is_full() {
            self.full_pass_due = next_full_pass;
            ctx.status.stripes.set_obstacles(pass.into_obstacles());
        }
    }

    fn is_idle(&self) -> bool {
        self.planned.is_empty() && self.running.is_empty() && self.replacements.is_empty()
    }

    /// Returns whether another replacement may start. One is always allowed, even while a pass keeps the queue full.
    fn can_start_replacement(&self) -> bool {
        self.replacements.is_empty() || (self.planned.is_empty() && self.replacements.len() < replacement::MAX_RUNNING)
    }

    fn report(&self, ctx: &LeaderContext) {
        ctx.status.stripes.set_has_queue(self.planned.iter().any(|(_, replacement)| replacement.is_none()));
        ctx.status.counters.set_remaining(BackgroundTask::Coding, self.planned.len() + self.running.len());
    }

    fn stop(&mut self, ctx: &LeaderContext) {
        self.running.keys().for_each(|stripe| ctx.status.orders.withdraw(stripe.parity_block(0)));
        ctx.status.successions.clear();
        // Otherwise the session expires, since safe mode refuses all commands.
        if !ctx.safe_mode {
            self.session.maintain(ctx, true);
        }
        *self = Self::new(self.due);
        self.report(ctx);
    }

    /// Continues the pass by one page unless enough stripes are planned. Returns whether it did.
    fn scan(&mut self, ctx: &LeaderContext, facts: &ClusterFacts) -> Result<bool, ViewError> {
        let Some(pass) = self.pass.as_mut().filter(|pass| !pass.is_complete() && self.planned.len() < MAX_RUNNING)
        else {
            return Ok(false);
        };
        self.planned
            .extend(pass.advance(&ctx.store.state().snapshot_for_scan(), facts)?.into_iter().map(|plan| (plan, None)));
        Ok(true)
    }

    /// Starts planned stripes up to the concurrency limit. Returns whether it ran out of time for this step.
    fn begin_planned(&mut self, ctx: &LeaderContext, facts: &ClusterFacts) -> Result<bool, ViewError> {
        let started = Instant::now();
        while self.running.len() < max_running_stripes(facts)
            && let Some((plan, replacement)) = self.planned.pop_front()
        {
            if !self.begin(ctx, &plan, replacement, facts)? {
                self.abandon(replacement);
            }
            if started.elapsed() >= STEP_TIME {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn take_results(
        &mut self,
        ctx: &LeaderContext,
        events: &mut RoundEvents,
        facts: &ClusterFacts,
    ) -> Result<(), ViewError> {
        for result in events.stripes.extract_if(.., |result| self.running.contains_key(&result.stripe())) {
            let id = result.stripe();
            if self.running[&id].worker.storage == result.replica.storage {
                // Withdraw the order now, or it would be resent while its result is queued.
                ctx.status.orders.withdraw(id.parity_block(0));
                self.results.entry(id).or_insert(result);
            }
        }
        let started = Instant::now();
        while started.elapsed() < STEP_TIME
            && let Some((_, result)) = self.results.pop_first()
        {
            self.advance(ctx, result, facts)?;
        }
        Ok(())
    }

    /// Allocates the parity of a stripe and orders its encoding. Returns whether that was possible.
    fn begin(
        &mut self,
        ctx: &LeaderContext,
        plan: &StripePlan,
        replacement: Option<ReplacementId>,
        facts: &ClusterFacts,
    ) -> Result<bool, ViewError> {
        let retiring = replacement.and_then(|id| self.replacements.get(&id)).map_or(&[][..], Replacement::retiring);
        let Some(mut columns) = data_columns(&ctx.store.state().snapshot(), plan, retiring, facts)? else {
            return Ok(false);
        };
        let homes = match stripes::parity_homes(plan, facts, system_time().nanos()) {
            Ok(homes) => homes,
            Err(obstacle) => {
                self.pass.iter_mut().filter(|_| replacement.is_none()).for_each(|pass| pass.postpone(plan, obstacle));
                return Ok(false);
            }
        };
        let Some(blocks) = self.session.allocate(ctx, 1, homes.iter().map(|home| vec![*home]).collect(), None) else {
            return Ok(false);
        };
        let StripePlan { code, column_length, .. } = *plan;
        columns.extend(homes.iter().zip(&blocks).map(|(home, new)| {
            let row = BlockRow::new(new.generation, BlockState::Pending, 1, vec![*home]);
            Column {
                home: *home,
                blocks: vec![(new.block, BlockRow { length: parity_length(code, column_length), ..row })],
            }
        }));
        let id = StripeId::new(blocks[0].block.inode().get());
        let stripe = Stripe { id, matrix: CAUCHY_MATRIX, code, column_length, columns, checksums: Vec::new() };
        let worker = homes[0];
        let rate = ctx.settings.coding.coding_rate.get();
        let targets: Vec<(usize, BlockLocation)> = homes.into_iter().enumerate().collect();
        let order = wire::encode_order(&stripe, &targets, rate, (facts, &ctx.datanodes));
        ctx.status.orders.order(id.parity_block(0), worker, order);
        debug!(%id, %code, bytes = plan.bytes, "encoding a stripe");
        let deadline = deadline(ctx, &stripe);
        self.running.insert(id, Conversion { stripe, replacement, worker, deadline });
        Ok(true)
    }

    /// Orders the check after the encoding, and commits the stripe after the check.
    fn advance(&mut self, ctx: &LeaderContext, result: StripeResult, facts: &ClusterFacts) -> Result<(), ViewError> {
        let id = result.stripe();
        let Some(conversion) = self.running.get_mut(&id) else {
            return Ok(());
        };
        let Conversion { stripe, worker, .. } = conversion;
        match result.outcome {
            Ok(_) if result.is_check => self.accept(ctx, id)?,
            Ok(checksums) if checksums.len() == stripe.code.parity() => {
                (stripe.checksums, *worker) = (checksums, checker(stripe));
                let order =
                    wire::check_order(stripe, *worker, ctx.settings.coding.coding_rate.get(), (facts, &ctx.datanodes));
                ctx.status.orders.order(id.parity_block(0), *worker, order);
                conversion.deadline = deadline(ctx, &conversion.stripe);
            }
            Ok(_) => self.fail(ctx, id, "the encoder returned a wrong number of checksums"),
            Err(StripeFailure { reason, is_mismatch: false }) => self.fail(ctx, id, &reason),
            Err(StripeFailure { reason, is_mismatch: true }) => {
                let [encoder, checker] =
                    [stripe.parity()[0].home, *worker].map(|location| ctx.datanodes.describe(location.node));
                error!(%id, encoder, checker, reason, "the parity of a new stripe is wrong; pausing erasure coding");
                self.fail(ctx, id, &reason);
                pause_for_wrong_parity(ctx, None);
            }
        }
        Ok(())
    }

    /// Commits a checked stripe, or keeps it for its replacement.
    fn accept(&mut self, ctx: &LeaderContext, id: StripeId) -> Result<(), ViewError> {
        let Some(Conversion { stripe, replacement, .. }) = self.running.remove(&id) else { return Ok(()) };
        match replacement.and_then(|id| self.replacements.get_mut(&id)) {
            Some(replacement) => replacement.add_checked(ctx, stripe),
            None => drop(self.commit(ctx, &[stripe], &[])?),
        }
        Ok(())
    }

    /// Commits `stripes` and retires `retire`. Returns `false`, after freeing the parity, if the command fails.
    fn commit(&mut self, ctx: &LeaderContext, stripes: &[Stripe], retire: &[StripeId]) -> Result<bool, ViewError> {
        let add = stripes.iter().map(|stripe| (stripe.id, stripe.row())).collect();
        if let Err(reason) = self.session.propose(ctx, CommitStripes { add, retire: retire.to_vec() }.into()) {
            stripes.iter().for_each(|stripe| self.discard(ctx, stripe, &reason));
            return Ok(false);
        }
        ctx.status.counters.record_done(BackgroundTask::Coding, stripes.len());
        for stripe in stripes {
            info!(id = %stripe.id, code = %stripe.code, members = stripe.members().count(), replaces = retire.len(), "stripe committed");
            self.describe_or_trim(ctx, stripe.id)?;
        }
        Ok(true)
    }

    /// Advances the new stripes whose description was just stored.
    fn trim_described(&mut self, ctx: &LeaderContext, events: &RoundEvents) -> Result<(), ViewError> {
        self.untrimmed.retain(|_, until| Instant::now() < *until);
        let changed = events.changed.iter().map(|block| StripeId::new(block.inode().get()));
        self.described.extend(changed.filter(|id| self.untrimmed.contains_key(id)));
        let started = Instant::now();
        while started.elapsed() < STEP_TIME
            && let Some(id) = self.described.pop_first()
        {
            if self.untrimmed.remove(&id).is_some() {
                self.describe_or_trim(ctx, id)?;
            }
        }
        Ok(())
    }

    /// Removes the surplus replicas of a new stripe once its descriptions are stored. Leaving this to repair would
    /// verify the home replicas a second time.
    fn describe_or_trim(&mut self, ctx: &LeaderContext, id: StripeId) -> Result<(), ViewError> {
        let Some(stripe) = Stripe::load(&ctx.store.state().snapshot(), id)? else { return Ok(()) };
        let facts = ctx.stripe_facts();
        if facts.describes && stripe.undescribed().next().is_some() {
            order_descriptions(ctx, &stripe, &facts.facts);
            self.untrimmed.insert(id, Instant::now() + DESCRIPTION_TIMEOUT);
        } else if ctx.may_delete()
            && let [StripeStep::Trim { blocks }] = &stripes::plan(&stripe, &facts).repair[..]
        {
            ctx.propose(vec![TrimStripe { stripe: id, homes: stripe.homes(), blocks: blocks.clone() }.into()]);
        }
        Ok(())
    }

    /// Commits the complete replacements, and discards the failed ones.
    fn end_replacements(
        &mut self,
        ctx: &LeaderContext,
        facts: &ClusterFacts,
        events: &mut RoundEvents,
    ) -> Result<(), ViewError> {
        if !self.poll.is_due(POLL_INTERVAL) {
            return Ok(());
        }
        for (id, replacement) in std::mem::take(&mut self.replacements) {
            let state = replacement.state(&ctx.store.state().snapshot(), facts)?;
            let is_committed = match state {
                ReplacementState::Waiting => {
                    self.replacements.insert(id, replacement);
                    continue;
                }
                ReplacementState::Ready => self.commit(ctx, replacement.checked_stripes(), replacement.retiring())?,
                ReplacementState::Failed => {
                    let running = self.running.extract_if(.., |_, running| running.replacement == Some(id));
                    let running: Vec<Stripe> = running.map(|(_, running)| running.stripe).collect();
                    for stripe in running.iter().chain(replacement.checked_stripes()) {
                        self.discard(ctx, stripe, "its replacement could not be completed");
                    }
                    false
                }
            };
            replacement.end(ctx, is_committed, events);
        }
        Ok(())
    }

    fn expire(&mut self, ctx: &LeaderContext, facts: &ClusterFacts) {
        let now = Instant::now();
        let is_expired =
            |conversion: &Conversion| now >= conversion.deadline || facts.live(&conversion.worker).is_none();
        let expired: Vec<StripeId> =
            self.running.iter().filter(|(_, running)| is_expired(running)).map(|(id, _)| *id).collect();
        for id in expired {
            self.fail(ctx, id, "its datanode did not reply in time");
        }
    }

    fn fail(&mut self, ctx: &LeaderContext, id: StripeId, reason: &str) {
        let Some(Conversion { stripe, replacement, .. }) = self.running.remove(&id) else { return };
        self.discard(ctx, &stripe, reason);
        self.abandon(replacement);
    }

    /// Marks the replacement of a stripe as failed, if it has one. The blocks of other stripes are found by the next pass.
    fn abandon(&mut self, id: Option<ReplacementId>) {
        if let Some(replacement) = id.and_then(|id| self.replacements.get_mut(&id)) {
            replacement.fail();
            self.planned.retain(|(_, owner)| *owner != id);
        }
    }

    fn discard(&mut self, ctx: &LeaderContext, Stripe { id, code, .. }: &Stripe, reason: &str) {
        warn!(%id, reason, "coding of a stripe failed; its blocks keep their protection");
        ctx.status.orders.withdraw(id.parity_block(0));
        ctx.metrics.task_failed("encode");
        ctx.status.counters.record_failure(BackgroundTask::Coding);
        self.session.release(ctx, (0..code.parity()).map(|index| id.parity_block(index)).collect());
    }
}

/// Returns the data columns of a plan, unless a block has changed since the plan was made.
fn data_columns(
    state: &dyn View,
    plan: &StripePlan,
    retiring: &[StripeId],
    facts: &ClusterFacts,
) -> Result<Option<Vec<Column>>, ViewError> {
    let mut columns = Vec::new();
    for (home, members) in plan.homes.iter().zip(&plan.members) {
        let mut blocks = Vec::new();
        for block in members {
            let is_unchanged = |row: &BlockRow| {
                row.stripe.is_none_or(|stripe| retiring.contains(&stripe))
                    && row.replicas.contains(home)
                    && facts.goal(row) == plan.goal
            };
            let Some(row) = query::block(state, *block)?.filter(is_unchanged) else { return Ok(None) };
            blocks.push((*block, BlockRow { replicas: vec![*home], ..row }));
        }
        columns.push(Column { home: *home, blocks });
    }
    Ok(Some(columns))
}
