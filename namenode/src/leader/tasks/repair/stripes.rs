//! Executes the steps that `namespace::stripes` plans for a stripe.
//!
//! Rebuilds start immediately. Retirements and moves between racks or media share a few slots, because they are not
//! urgent and a retirement needs space until its blocks are coded again. An intact stripe is first offered to the
//! coding task, which can replace it without copying its members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use namespace::command::{AddReplica, Command, CommitStripes, MoveColumn, RemoveReplica, TrimStripe};
use namespace::repair::ClusterFacts;
use namespace::row::{BlockLocation, BlockRow};
use namespace::stripe::Stripe;
use namespace::stripes::{StripeStep, StripeWork};
use tracing::{error, info, warn};
use types::{BlockId, GenStamp, NodeId, StorageId, StripeId};

use super::copies::{CopyOrder, order_copy};
use super::verification::Verifications;
use crate::leader::context::LeaderContext;
use crate::leader::events::StripeResult;
use crate::leader::stripe_orders::pause_for_wrong_parity;
use crate::leader::successions::Succession;
use crate::leader::tasks::BackgroundTask;
use crate::wire::{self, StripeFailure};

/// The number of slots in a small cluster. A larger one has one per [`VOLUMES_PER_SLOT`] volumes.
const MIN_SLOTS: usize = 4;
const VOLUMES_PER_SLOT: usize = 8;
/// The maximum number of stripes that wait for a slot or an encoder. The next scan finds the rest.
const MAX_WAITING: usize = 100_000;
/// The maximum number of parity blocks that one datanode rebuilds concurrently.
const ENCODINGS_PER_NODE: usize = 2;

#[derive(Default)]
pub(super) struct StripeRepair {
    /// The stripes that hold a slot, and when they acquired it.
    slots: BTreeMap<StripeId, Instant>,
    awaiting_slot: BTreeSet<StripeId>,
    last_admitted: StripeId,
    encodings: BTreeMap<BlockId, ParityRebuild>,
    /// The number of running encodings on each datanode.
    encoders: BTreeMap<NodeId, usize>,
    awaiting_encoder: BTreeSet<(NodeId, StripeId)>,
}

struct ParityRebuild {
    target: BlockLocation,
    generation: GenStamp,
    /// The checksum in the stripe's row, which the rebuilt parity must match.
    checksum: u32,
    started: Instant,
}

impl StripeRepair {
    /// Records rebuilt parity, and returns the stripes to plan again.
    pub(super) fn advance(&mut self, ctx: &LeaderContext, results: Vec<StripeResult>) -> BTreeSet<StripeId> {
        let mut due = BTreeSet::new();
        let mut rebuilt = Vec::new();
        for result in results {
            if let Some(node) = self.encodings.get(&result.replica.block).map(|rebuild| rebuild.target.node) {
                let node_range = (node, StripeId::new(0))..=(node, StripeId::new(u64::MAX));
                due.extend(
                    self.awaiting_encoder.extract_if(node_range, |_| true).take(ENCODINGS_PER_NODE).map(|(_, id)| id),
                );
            }
            if let Some(command) = self.finish_encoding(ctx, &result) {
                rebuilt.push(command);
                due.insert(result.stripe());
            }
        }
        ctx.propose(rebuilt);
        if self.slots.len() < MIN_SLOTS && !ctx.status.stripes.has_queue() {
            // Round-robin, so that stripes that make no progress do not starve the others.
            let next = self.awaiting_slot.range(self.last_admitted.next()..).chain(&self.awaiting_slot).next().copied();
            if let Some(next) = next {
                self.awaiting_slot.remove(&next);
                self.last_admitted = next;
                due.insert(next);
            }
        }
        due
    }

    /// Releases the slots and encodings that have timed out or whose volume is lost.
    pub(super) fn expire(&mut self, ctx: &LeaderContext, facts: &ClusterFacts) {
        let timeout = ctx.settings.repair.copy_timeout;
        self.slots.retain(|_, acquired_at| acquired_at.elapsed() < timeout);
        self.encodings.retain(|block, rebuild| {
            let keep = rebuild.started.elapsed() < timeout && facts.live(&rebuild.target).is_some();
            if !keep {
                ctx.status.orders.withdraw(*block);
                *self.encoders.entry(rebuild.target.node).or_default() -= 1;
            }
            keep
        });
        // An idle encoder sends no result that would wake its waiters. The next scan finds them again.
        self.awaiting_encoder.retain(|(node, _)| self.encoders[node] > 0);
    }

    /// Releases the slot and the status of a stripe that no longer exists.
    pub(super) fn forget(&mut self, ctx: &LeaderContext, stripe: StripeId) {
        self.slots.remove(&stripe);
        ctx.status.stripes.forget(stripe);
        ctx.status.successions.forget(stripe);
    }

    /// Orders the copies that a stripe needs, and returns the commands. With `try_salvage`, it also copies from damaged
    /// replicas.
    pub(super) fn execute(
        &mut self,
        ctx: &LeaderContext,
        verifications: &mut Verifications,
        (stripe, work): (&Stripe, &StripeWork),
        try_salvage: bool,
        facts: &ClusterFacts,
    ) -> Vec<Command> {
        let mut steps = self.select(ctx, stripe.id, work, facts);
        steps.extend(work.salvage.iter().filter(|_| try_salvage));
        if steps.is_empty() {
            return Vec::new();
        }
        let rows: BTreeMap<BlockId, &BlockRow> = stripe.blocks().map(|(block, row)| (*block, row)).collect();
        let is_intact = work.urgency.live > stripe.code.parity();
        let rate = if is_intact && (work.is_replaceable || self.slots.contains_key(&stripe.id)) {
            ctx.settings.coding.coding_rate.get()
        } else {
            0
        };
        let copy = |block: BlockId, sources: &[BlockLocation], target, reads| {
            if ctx.status.orders.is_copying(block) {
                ctx.status.orders.expedite(block, work.urgency);
            } else {
                let order = CopyOrder { block, row: rows[&block], sources, target, urgency: work.urgency, rate, reads };
                order_copy(ctx, &order, facts);
            }
        };
        let mut commands = Vec::new();
        for step in steps {
            match *step {
                StripeStep::MoveColumn { from, to } => {
                    info!(stripe = %stripe.id, from = %from.node, to = %to.node, "moving a column");
                    commands.push(MoveColumn { stripe: stripe.id, from, to }.into());
                }
                StripeStep::Copy { block, ref sources, target } => copy(block, sources, target, 1),
                StripeStep::Decode { block, ref decoders, target } => {
                    let decoder = |node: &_| BlockLocation { node: *node, storage: StorageId::decoder(*node) };
                    copy(block, &decoders.iter().map(decoder).collect::<Vec<_>>(), target, stripe.code.data() as u64);
                }
                StripeStep::Encode { index, target } => self.encode(ctx, stripe, (index, target), facts),
                StripeStep::DropBad { .. } | StripeStep::Trim { .. } | StripeStep::Retire if !ctx.may_delete() => {}
                StripeStep::DropBad { block, replica: BlockLocation { storage, .. } } => {
                    commands.push(RemoveReplica { block, generation: rows[&block].generation, storage }.into());
                }
                StripeStep::Trim { .. } => commands.extend(trim(ctx, verifications, stripe, facts)),
                StripeStep::Retire => {
                    info!(stripe = %stripe.id, reason = ?work.retirement.as_ref().map(|(reason, _)| reason), "retiring a stripe");
                    self.forget(ctx, stripe.id);
                    commands.push(CommitStripes { add: Vec::new(), retire: vec![stripe.id] }.into());
                }
            }
        }
        commands
    }

    /// Returns the steps that may run now.
    fn select<'a>(
        &mut self,
        ctx: &LeaderContext,
        stripe: StripeId,
        work: &'a StripeWork,
        facts: &ClusterFacts,
    ) -> Vec<&'a StripeStep> {
        let retirement = work.retirement.as_ref().map_or(&[][..], |(_, steps)| steps);
        if work.retirement.is_none() {
            ctx.status.successions.forget(stripe);
        }
        let awaits_successors = work.is_replaceable && !ctx.is_paused(BackgroundTask::Coding);
        match awaits_successors.then(|| ctx.status.successions.offer(stripe)) {
            Some(Succession::Offered) => return work.repair.iter().collect(),
            Some(Succession::Running(covered)) => {
                let is_left_over = |step: &&StripeStep| step.member().is_some_and(|block| !covered.contains(&block));
                return retirement.iter().filter(is_left_over).chain(&work.repair).collect();
            }
            Some(Succession::Declined) | None => {}
        }
        if !work.has_steps() {
            self.slots.remove(&stripe);
            return Vec::new();
        }
        match retirement {
            [StripeStep::Retire] => retirement.iter().collect(),
            [] if !work.is_optional => work.repair.iter().collect(),
            _ if self.acquire_slot(ctx, stripe, work, facts) => retirement.iter().chain(&work.repair).collect(),
            _ => work.repair.iter().filter(|_| !work.is_optional).collect(),
        }
    }

    /// Returns whether a stripe may be retired or moved now. Otherwise it waits.
    fn acquire_slot(&mut self, ctx: &LeaderContext, stripe: StripeId, work: &StripeWork, facts: &ClusterFacts) -> bool {
        let limit = if work.needs_most_space { 1 } else { MIN_SLOTS.max(facts.members.len() / VOLUMES_PER_SLOT) };
        // Replicas would pile up if retirements outran the coding of their blocks. A stripe without a margin does not wait for that.
        let may_begin = self.slots.len() < limit && (work.urgency.live <= 1 || !ctx.status.stripes.has_queue());
        if may_begin {
            self.slots.entry(stripe).or_insert_with(Instant::now);
        }
        let has_slot = self.slots.contains_key(&stripe);
        if !has_slot && self.awaiting_slot.len() < MAX_WAITING {
            self.awaiting_slot.insert(stripe);
        }
        has_slot
    }

    fn encode(
        &mut self,
        ctx: &LeaderContext,
        stripe: &Stripe,
        (index, target): (usize, BlockLocation),
        facts: &ClusterFacts,
    ) {
        let (block, row) = &stripe.parity()[index].blocks[0];
        if self.encodings.contains_key(block) {
            return;
        }
        let running = self.encoders.entry(target.node).or_default();
        if *running >= ENCODINGS_PER_NODE {
            self.awaiting_encoder
                .extend((self.awaiting_encoder.len() < MAX_WAITING).then_some((target.node, stripe.id)));
            return;
        }
        *running += 1;
        info!(%block, node = %target.node, "rebuild of parity planned");
        ctx.status.orders.order(
            *block,
            target,
            wire::encode_order(stripe, &[(index, target)], 0, (facts, &ctx.datanodes)),
        );
        let generation = row.generation;
        let checksum = stripe.checksums[index];
        self.encodings.insert(*block, ParityRebuild { target, generation, checksum, started: Instant::now() });
    }

    /// Returns the command that records the parity, if it was rebuilt.
    fn finish_encoding(&mut self, ctx: &LeaderContext, result: &StripeResult) -> Option<Command> {
        let block = result.replica.block;
        if result.is_check {
            return None;
        }
        let ParityRebuild { target, generation, checksum, .. } = self.encodings.remove(&block)?;
        *self.encoders.entry(target.node).or_default() -= 1;
        ctx.status.orders.finish_step(block, target.storage);
        match &result.outcome {
            Ok(checksums) if *checksums == [checksum] => {
                info!(%block, node = %target.node, "parity rebuilt");
                return Some(AddReplica { block, generation, location: target }.into());
            }
            Ok(_) | Err(StripeFailure { is_mismatch: true, .. }) => {
                error!(%block, node = %target.node, "rebuilt parity differs from the original; retiring its stripe");
                pause_for_wrong_parity(ctx, Some(result.stripe()));
            }
            Err(StripeFailure { reason, .. }) => warn!(%block, reason, "rebuild of parity failed; will retry"),
        }
        ctx.metrics.task_failed("encode");
        None
    }
}

/// Returns the command that removes surplus replicas. A readable one is removed only after the home replica has been
/// verified.
fn trim(
    ctx: &LeaderContext,
    verifications: &mut Verifications,
    stripe: &Stripe,
    facts: &ClusterFacts,
) -> Option<Command> {
    let mut blocks = Vec::new();
    for column in &stripe.columns {
        for (block, row) in column.blocks.iter().filter(|(_, row)| row.surplus() > 0) {
            let is_surplus_dead =
                row.replicas.iter().all(|location| *location == column.home || facts.live(location).is_none());
            if is_surplus_dead || verifications.confirm(&ctx.status.orders, *block, row, &[column.home]) {
                blocks.push(*block);
            }
        }
    }
    (!blocks.is_empty()).then(|| TrimStripe { stripe: stripe.id, homes: stripe.homes(), blocks }.into())
}
