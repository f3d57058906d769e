//! Scans all blocks and stripes: counts their replicas, orders copies, removes replicas that are damaged or too many, and finds out when a
//! datanode may leave.

mod copies;
mod last_resort;
mod stripes;
mod verification;

use std::collections::BTreeSet;
use std::time::Instant;

use namespace::command::{Command, RemoveReplica, SetService};
use namespace::margin::{Margin, Outages};
use namespace::repair::drain::Counts;
use namespace::repair::{self, Liveness, RepairStep, Urgency};
use namespace::row::{BlockRow, Service};
use namespace::stripe::{ProtectedData, Stripe};
use namespace::stripes::{StripeFacts, StripeWork};
use namespace::view::{View, ViewError};
use namespace::{media, query};
use tracing::{debug, info};
use types::{BlockId, NodeId, StorageId, Timestamp};

use super::{BackgroundTask, LOOK, Next, Task, Timer};
use crate::leader::context::Context;
use crate::leader::events::Events;
use crate::leader::redundancy::BlockCounts;
use crate::leader::stripe_status::StripeCounts;
use copies::MediumMoves;
pub(super) use copies::{CopyOrder, order_copy};
use last_resort::{LastResort, verify_damaged};
use stripes::StripeRepair;
pub(super) use stripes::order_descriptions;
use verification::Verifications;

/// Blocks looked at in one go.
const PAGE: usize = 1000;
/// A scan takes at most this part of the time, however many blocks there are.
const SHARE: u32 = 10;
/// Commands in one proposal.
const AT_ONCE: usize = 512;
/// Spreads the targets of copies; any number does.
const SEED: u64 = 0x5ca4_0b1c;

/// The repair of one term.
pub(super) struct Repair {
    /// When the next scan begins.
    due: Instant,
    /// When it may begin if the conditions change.
    earliest: Instant,
    conditions: ScanConditions,
    poll: Timer,
    scan: Option<Scan>,
    /// Datanodes that were to leave when the last scan began, and that no block needed then.
    clear: BTreeSet<NodeId>,
    verifications: Verifications,
    stripes: StripeRepair,
    moves: MediumMoves,
    last_resort: LastResort,
}

/// The circumstances whose change outdates the results of a scan at once.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct ScanConditions {
    outages: Outages,
    is_reconciling: bool,
    /// The last request to reclaim space for which compaction has finished.
    reclaimed: Option<Timestamp>,
}

impl ScanConditions {
    fn current(ctx: &Context) -> Self {
        Self {
            outages: ctx.datanodes.outages(),
            is_reconciling: ctx.status.restore.is_reconciling(),
            reclaimed: ctx.status.grace.compacted(),
        }
    }
}

/// A scan under way.
struct Scan {
    started: Instant,
    conditions: ScanConditions,
    after: Option<BlockId>,
    blocks: BlockCounts,
    stripes: StripeCounts,
    nodes: Counts,
    /// Datanodes that were to leave when it began.
    leaving: BTreeSet<NodeId>,
    /// Volumes that have been drained since it began.
    volumes: BTreeSet<StorageId>,
}

impl Repair {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            due: now,
            earliest: now,
            conditions: ScanConditions::default(),
            poll: Timer(now),
            scan: None,
            clear: BTreeSet::new(),
            verifications: Verifications::new(),
            stripes: StripeRepair::default(),
            moves: MediumMoves::default(),
            last_resort: LastResort::default(),
        }
    }
}

impl Task for Repair {
    fn kind(&self) -> Option<BackgroundTask> {
        Some(BackgroundTask::Repair)
    }

    fn runs_while_held(&self) -> bool {
        true
    }

    /// Plans what the blocks need that are reported as short, and those of one more page of all. While it is held, blocks are only
    /// counted.
    fn step(&mut self, ctx: &Context, events: &mut Events) -> Result<Next, ViewError> {
        let held = ctx.is_held(self.kind());
        if held {
            ctx.status.orders.take_back_copies();
        }
        ctx.status.counters.left(BackgroundTask::Repair, ctx.status.orders.copies());
        let mut blocks = std::mem::take(&mut events.short);
        blocks.extend(self.verifications.advance());
        blocks.extend(self.moves.advance(ctx));
        let mut stripes = self.stripes.advance(ctx, std::mem::take(&mut events.stripes));
        if self.scan.is_none() && self.poll.is_due(LOOK) && ScanConditions::current(ctx) != self.conditions {
            self.due = self.due.min(self.earliest);
        }
        if self.scan.is_none() && Instant::now() >= self.due {
            self.scan = Some(self.begin_scan(ctx));
        }
        if self.scan.is_none() && blocks.is_empty() && stripes.is_empty() && events.changed.is_empty() {
            return Ok(Next::Wait);
        }
        let mut round = Round { ctx, facts: ctx.stripe_facts(), is_held: held, commands: Vec::new() };
        let store = ctx.store.state();
        let state = store.snapshot();
        for block in blocks.union(&events.changed) {
            match query::block(&state, *block)? {
                Some(BlockRow { stripe: Some(stripe), .. }) => drop(stripes.insert(stripe)),
                Some(row) if blocks.contains(block) => self.plan_block(&mut round, *block, &row),
                Some(_) | None => {}
            }
        }
        for id in stripes {
            match Stripe::load(&state, id)? {
                Some(stripe) => drop(self.plan_stripe(&mut round, &stripe)),
                None => self.stripes.forget(ctx, id),
            }
        }
        let leaving = self.continue_scan(&mut round, &state)?;
        drop(state);
        drop(store);
        release(ctx, leaving);
        propose(ctx, &round.commands);
        Ok(Next::now_if(self.scan.is_some()))
    }
}

/// The inputs and the commands of one step.
struct Round<'a> {
    ctx: &'a Context,
    facts: StripeFacts,
    /// Blocks are only counted.
    is_held: bool,
    commands: Vec<Command>,
}

impl Repair {
    /// Orders the copy or the move that a replicated block needs, or adds a removal to the round.
    fn plan_block(&mut self, round: &mut Round<'_>, block: BlockId, row: &BlockRow) {
        let (ctx, facts) = (round.ctx, &round.facts.facts);
        if round.is_held || ctx.status.orders.is_copying(block) {
            return;
        }
        let mut planned = repair::plan(block, row, facts, SEED);
        if !row.bad.is_empty() && repair::health(row, facts).missing() && self.last_resort.begin(block) {
            verify_damaged(ctx, block, row, facts);
            planned = repair::salvage(block, row, facts, SEED).map(|step| (Urgency::of(Margin::LOST), step));
        }
        let Some((urgency, work)) = planned else {
            if let Some(step) = media::plan(block, row, facts, SEED) {
                self.moves.order(ctx, &step, row, facts);
            }
            return;
        };
        match work {
            RepairStep::Copy { sources, target } => {
                order_copy(
                    ctx,
                    &CopyOrder { block, row, sources: &sources, target, urgency, rate: 0, reads: 1 },
                    facts,
                );
            }
            RepairStep::RemoveExcess { .. } | RepairStep::DropBad { .. } if !ctx.may_delete() => {}
            RepairStep::RemoveExcess { replica }
                if repair::to_verify(row, facts, replica)
                    .is_some_and(|staying| !self.verifications.confirm(&ctx.status.orders, block, row, &staying)) => {}
            RepairStep::RemoveExcess { replica } | RepairStep::DropBad { replica } => {
                info!(%block, storage = %replica.storage, "replica is no longer needed");
                round
                    .commands
                    .push(RemoveReplica { block, generation: row.generation, storage: replica.storage }.into());
            }
        }
    }

    fn plan_stripe(&mut self, round: &mut Round<'_>, stripe: &Stripe) -> StripeWork {
        let work = namespace::stripes::plan(stripe, &round.facts);
        let (ctx, facts) = (round.ctx, &round.facts.facts);
        // The rows of a stripe that was just adopted do not list its replicas yet.
        if round.is_held || ctx.status.restore.is_reconciling() {
            return work;
        }
        if round.facts.describes && stripe.live_members().next().is_some() {
            order_descriptions(ctx, stripe, facts);
        }
        let has_damage = stripe.blocks().any(|(_, row)| !row.bad.is_empty());
        let salvages = has_damage && work.urgency.live <= 1 && self.last_resort.begin(stripe.id.parity_block(0));
        if salvages {
            stripe.blocks().for_each(|(block, row)| verify_damaged(ctx, *block, row, facts));
        }
        let commands = self.stripes.carry_out(ctx, &mut self.verifications, (stripe, &work), salvages, facts);
        round.commands.extend(commands);
        work
    }

    fn begin_scan(&mut self, ctx: &Context) -> Scan {
        let leaving = end_maintenance(ctx);
        let facts = ctx.datanodes.repair_facts();
        let is_alive = |storage| facts.members.get(&storage).is_some_and(|member| member.liveness != Liveness::Dead);
        ctx.status.orders.give_up(is_alive);
        self.stripes.expire(ctx, &facts);
        let conditions = ScanConditions::current(ctx);
        if conditions.outages != self.conditions.outages {
            self.last_resort.clear();
        }
        self.last_resort.begin_scan(ctx.settings.repair.scan_interval);
        self.conditions = conditions.clone();
        let (blocks, stripes, nodes) = Default::default();
        Scan {
            started: Instant::now(),
            conditions,
            after: None,
            blocks,
            stripes,
            nodes,
            leaving,
            volumes: facts.draining_volumes,
        }
    }

    /// Counts and plans one more page. After the last one it returns the datanodes that may leave.
    fn continue_scan(&mut self, round: &mut Round<'_>, state: &impl View) -> Result<Vec<NodeId>, ViewError> {
        let Some(mut scan) = self.scan.take() else { return Ok(Vec::new()) };
        let (page, next) = query::protected_data(state, scan.after, PAGE)?;
        scan.volumes.retain(|volume| round.facts.facts.draining_volumes.contains(volume));
        let counting = round.ctx.datanodes.health_facts();
        for data in &page {
            match data {
                ProtectedData::Block(block, row) => {
                    scan.blocks.add(row, &counting);
                    scan.stripes.add_block(row, &counting);
                    scan.nodes.add(*block, row, &round.facts.facts);
                    self.plan_block(round, *block, row);
                }
                ProtectedData::Stripe(stripe) => {
                    let work = self.plan_stripe(round, stripe);
                    scan.blocks.add_stripe(stripe, &counting);
                    scan.stripes.add_stripe(stripe, &work, &counting);
                    namespace::stripes::count_nodes(&mut scan.nodes, stripe, &work, &round.facts.facts);
                }
            }
        }
        scan.after = next;
        if next.is_some() {
            self.scan = Some(scan);
            return Ok(Vec::new());
        }
        round.ctx.status.stripes.set_counts(std::mem::take(&mut scan.stripes), counting.classes);
        Ok(self.end_scan(round.ctx, scan))
    }

    /// The datanodes that nothing needs. Two whole scans in a row have found that: a writer who got targets before a node was to
    /// leave may allocate its block where the first one has been already.
    fn end_scan(&mut self, ctx: &Context, scan: Scan) -> Vec<NodeId> {
        let Scan { started, conditions, mut blocks, nodes, leaving, volumes, .. } = scan;
        blocks.finish(|volume| ctx.datanodes.absent_volume(volume), conditions.is_reconciling);
        let is_clear = |node: &NodeId| nodes.tallies.get(node).is_none_or(|tally| tally.left() == 0);
        let clear: BTreeSet<NodeId> = leaving.iter().copied().filter(is_clear).collect();
        let twice = clear.intersection(&self.clear).copied().collect();
        self.clear = clear;
        let took = started.elapsed();
        debug!(?blocks, ?took, "block scan finished");
        ctx.status.redundancy.set(blocks, nodes, ctx.status.orders.copies(), (leaving, volumes));
        ctx.status.grace.set_scanned(conditions.reclaimed);
        self.earliest = Instant::now() + took.saturating_mul(SHARE);
        self.due = self.earliest.max(Instant::now() + ctx.settings.repair.scan_interval);
        twice
    }
}

fn propose(ctx: &Context, commands: &[Command]) {
    for commands in commands.chunks(AT_ONCE) {
        for outcome in ctx.propose(commands.to_vec()) {
            match outcome {
                Ok(_) => ctx.status.counters.done(BackgroundTask::Repair, 1),
                Err(error) => debug!(%error, "command of the repair refused"),
            }
        }
    }
}

/// Puts datanodes whose maintenance is over in service again. Returns those that are to leave.
fn end_maintenance(ctx: &Context) -> BTreeSet<NodeId> {
    let (leaving, over) = ctx.datanodes.services();
    let end = |(node, service)| {
        info!(%node, "datanode maintenance ended");
        Command::SetService(SetService { node, service: Service::InService, only_if: Some(service), by: None })
    };
    for outcome in ctx.propose(over.into_iter().map(end).collect()) {
        if let Err(error) = outcome {
            debug!(%error, "cannot end datanode maintenance");
        }
    }
    leaving
}

/// Records that datanodes are drained.
fn release(ctx: &Context, nodes: Vec<NodeId>) {
    let leave = |node| {
        info!(%node, "datanode drained");
        let only_if = Some(Service::Decommissioning);
        Command::SetService(SetService { node, service: Service::Decommissioned, only_if, by: None })
    };
    for outcome in ctx.propose(nodes.into_iter().map(leave).collect()) {
        if let Err(error) = outcome {
            debug!(%error, "cannot mark the datanode as decommissioned");
        }
    }
}
