//! The job that verifies the parity of all stripes. A new leader restarts it from the beginning.

use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use namespace::query;
use namespace::repair::ClusterFacts;
use namespace::row::BlockLocation;
use namespace::stripe::{ProtectedData, Stripe};
use namespace::stripes::Erasures;
use namespace::view::ViewError;
use tracing::{error, warn};
use types::{BlockId, ByteSize, JobId, StripeId, count};

use crate::leader::context::LeaderContext;
use crate::leader::events::{RoundEvents, StripeResult};
use crate::leader::job_progress::{JobOutcome, JobProgress};
use crate::leader::stripe_orders::{checker, deadline, max_running_stripes, pause_for_wrong_parity};
use crate::wire::{self, StripeFailure};

/// The number of rows read per step.
const PAGE: usize = 1000;

#[derive(Debug)]
pub(super) struct StripeScrub {
    pub(super) job: JobId,
    after: Option<BlockId>,
    is_scanned: bool,
    queued: VecDeque<StripeId>,
    running: BTreeMap<StripeId, RunningCheck>,
    /// The bytes of the members of all stripes whose check has ended.
    bytes: u64,
    good: u64,
    mismatched: u64,
    unchecked: u64,
}

#[derive(Debug)]
struct RunningCheck {
    checker: BlockLocation,
    bytes: u64,
    deadline: Instant,
}

impl StripeScrub {
    pub(super) fn new(job: JobId) -> Self {
        let (queued, running) = Default::default();
        Self { job, after: None, is_scanned: false, queued, running, bytes: 0, good: 0, mismatched: 0, unchecked: 0 }
    }

    /// Records results and orders further checks. Returns whether it can continue without waiting.
    pub(super) fn advance(&mut self, ctx: &LeaderContext, events: &mut RoundEvents) -> Result<bool, ViewError> {
        let is_own = |result: &mut StripeResult| result.is_check && self.running.contains_key(&result.stripe());
        for result in events.stripes.extract_if(.., is_own).collect::<Vec<_>>() {
            self.finish(ctx, result.stripe(), result.outcome.map(drop))?;
        }
        let facts = ctx.datanodes.health_facts();
        let is_expired =
            |check: &RunningCheck| Instant::now() >= check.deadline || facts.live(&check.checker).is_none();
        let expired: Vec<StripeId> =
            self.running.iter().filter(|(_, check)| is_expired(check)).map(|(id, _)| *id).collect();
        for id in expired {
            let reason = "its datanode did not reply in time".to_owned();
            self.finish(ctx, id, Err(StripeFailure { reason, is_mismatch: false }))?;
        }
        let store = ctx.store.state();
        let state = store.snapshot();
        if self.queued.is_empty() && !self.is_scanned {
            let (page, next) = query::protected_data(&state, self.after, PAGE)?;
            (self.after, self.is_scanned) = (next, next.is_none());
            self.queued.extend(page.iter().filter_map(|data| match data {
                ProtectedData::Stripe(stripe) => Some(stripe.id),
                ProtectedData::Block(..) => None,
            }));
        }
        while self.running.len() < max_running_stripes(&facts)
            && let Some(id) = self.queued.pop_front()
        {
            Stripe::load(&state, id)?.inspect(|stripe| self.begin(ctx, stripe, &facts));
        }
        Ok(self.queued.is_empty() && !self.is_scanned)
    }

    fn begin(&mut self, ctx: &LeaderContext, stripe: &Stripe, facts: &ClusterFacts) {
        let (live, dead) = stripe.live_and_dead_bytes();
        let erasures = Erasures::of(stripe, facts);
        let checker = checker(stripe);
        let bytes = live + dead;
        if stripe.blocks().any(|(block, _)| erasures.contains(*block)) || facts.live(&checker).is_none() {
            warn!(id = %stripe.id, "a degraded stripe was not checked");
            self.bytes += bytes;
            self.unchecked += 1;
            return;
        }
        let order = wire::check_order(stripe, checker, ctx.settings.coding.coding_rate.get(), (facts, &ctx.datanodes));
        ctx.status.orders.order(stripe.id.parity_block(0), checker, order);
        self.running.insert(stripe.id, RunningCheck { checker, bytes, deadline: deadline(ctx, stripe) });
    }

    fn finish(
        &mut self,
        ctx: &LeaderContext,
        id: StripeId,
        outcome: Result<(), StripeFailure>,
    ) -> Result<(), ViewError> {
        let Some(RunningCheck { checker, bytes, .. }) = self.running.remove(&id) else { return Ok(()) };
        ctx.status.orders.finish_step(id.parity_block(0), checker.storage);
        self.bytes += bytes;
        let exists = query::block(&ctx.store.state().snapshot(), id.parity_block(0))?.is_some();
        match outcome {
            Ok(()) => self.good += 1,
            // It was retired during the check.
            Err(_) if !exists => {}
            Err(StripeFailure { reason, is_mismatch: true }) => {
                error!(%id, checker = ctx.datanodes.describe(checker.node), reason, "the parity of a stripe is wrong; retiring it");
                pause_for_wrong_parity(ctx, Some(id));
                self.mismatched += 1;
            }
            Err(StripeFailure { reason, is_mismatch: false }) => {
                warn!(%id, reason, "a stripe could not be checked");
                self.unchecked += 1;
            }
        }
        Ok(())
    }

    pub(super) fn outcome(&self, ctx: &LeaderContext) -> JobOutcome {
        let Self { bytes, good, mismatched, unchecked, .. } = *self;
        let mut note =
            format!("{} with correct parity, {mismatched} with wrong parity", count(good, "stripe", "stripes"));
        if unchecked > 0 {
            note += &format!(", {unchecked} not checked because blocks are unavailable");
        }
        if !self.is_scanned || !self.queued.is_empty() || !self.running.is_empty() {
            let summary = ctx.status.stripes.summary();
            let total = bytes.max(summary.live_bytes + summary.dead_bytes);
            return JobOutcome::Running(JobProgress { done: bytes, total, note, eta: None });
        }
        let failed = mismatched + unchecked > 0;
        let advice = if failed { "; run ashlar admin doctor" } else { "" };
        let result = format!("{} in {note}{advice}", ByteSize::new(bytes).human());
        JobOutcome::Ended {
            failed,
            result,
            progress: JobProgress { done: bytes, total: bytes, ..JobProgress::default() },
        }
    }

    pub(super) fn stop(self, ctx: &LeaderContext) {
        self.running
            .iter()
            .for_each(|(id, check)| ctx.status.orders.finish_step(id.parity_block(0), check.checker.storage));
    }
}
