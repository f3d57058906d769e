//! Scans all blocks: counts their replicas, orders copies, removes replicas that are damaged or too many, and finds out when a
//! datanode may leave.

mod verification;

use std::collections::BTreeSet;
use std::time::Instant;

use namespace::command::{Command, RemoveReplica, SetService};
use namespace::query;
use namespace::repair::drain::Counts;
use namespace::repair::{self, Facts, Liveness, RepairStep, Urgency};
use namespace::row::{BlockLocation, BlockRow, Service};
use namespace::view::ViewError;
use proto::v1;
use tracing::{debug, info};
use types::{BlockId, NodeId, StorageId};

use super::{BackgroundTask, Next, Task};
use crate::leader::context::Context;
use crate::leader::events::Events;
use crate::leader::redundancy::BlockCounts;
use verification::Verifications;

/// Blocks looked at in one go.
const PAGE: usize = 1000;
/// A scan takes at most this part of the time, however many blocks there are.
const SHARE: u32 = 10;
/// Removals in one proposal.
const AT_ONCE: usize = 512;
/// Spreads the targets of copies; any number does.
const SEED: u64 = 0x5ca4_0b1c;

/// The repair of one term.
pub(super) struct Repair {
    /// When the next scan begins.
    due: Instant,
    scan: Option<Scan>,
    /// Datanodes that were to leave when the last scan began, and that no block needed then.
    clear: BTreeSet<NodeId>,
    verifications: Verifications,
}

/// A scan under way.
struct Scan {
    started: Instant,
    after: Option<BlockId>,
    blocks: BlockCounts,
    nodes: Counts,
    /// Datanodes that were to leave when it began.
    leaving: BTreeSet<NodeId>,
    /// Volumes that have been drained since it began.
    volumes: BTreeSet<StorageId>,
}

impl Repair {
    pub(super) fn new(now: Instant) -> Self {
        Self { due: now, scan: None, clear: BTreeSet::new(), verifications: Verifications::new() }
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
        let mut short = std::mem::take(&mut events.short);
        short.extend(self.verifications.advance());
        if self.scan.is_none() && Instant::now() >= self.due {
            self.scan = Some(Scan::begin(ctx));
        }
        if self.scan.is_none() && short.is_empty() {
            return Ok(Next::Wait);
        }
        let facts = ctx.datanodes.repair_facts();
        let store = ctx.store.state();
        let state = store.snapshot();
        let mut removals = Vec::new();
        let mut plan = |block, row: &BlockRow| {
            if !held {
                removals.extend(plan(ctx, &mut self.verifications, block, row, &facts));
            }
        };
        for block in short {
            if let Some(row) = query::block(&state, block)? {
                plan(block, &row);
            }
        }
        let mut leaving = Vec::new();
        if let Some(scan) = &mut self.scan {
            let page = query::blocks(&state, scan.after, PAGE)?;
            scan.volumes.retain(|volume| facts.draining_volumes.contains(volume));
            let counting = ctx.datanodes.health_facts();
            for (block, row) in &page {
                scan.blocks.add(row, &counting);
                scan.nodes.add(*block, row, &facts);
                plan(*block, row);
            }
            scan.after = page.last().map(|(block, _)| *block);
            if page.len() < PAGE {
                leaving = self.end_scan(ctx);
            }
        }
        drop(state);
        drop(store);
        release(ctx, leaving);
        remove(ctx, &removals);
        Ok(Next::now_if(self.scan.is_some()))
    }
}

impl Repair {
    /// The datanodes that nothing needs. Two whole scans in a row have found that: a writer who got targets before a node was to
    /// leave may allocate its block where the first one has been already.
    fn end_scan(&mut self, ctx: &Context) -> Vec<NodeId> {
        let Some(Scan { started, blocks, nodes, leaving, volumes, .. }) = self.scan.take() else { return Vec::new() };
        let is_clear = |node: &NodeId| nodes.tallies.get(node).is_none_or(|tally| tally.left() == 0);
        let clear: BTreeSet<NodeId> = leaving.iter().copied().filter(is_clear).collect();
        let twice = clear.intersection(&self.clear).copied().collect();
        self.clear = clear;
        let took = started.elapsed();
        debug!(?blocks, ?took, "block scan finished");
        ctx.status.redundancy.set(blocks, nodes, ctx.status.orders.copies(), (leaving, volumes));
        self.due = Instant::now() + ctx.settings.repair.scan_interval.max(took.saturating_mul(SHARE));
        twice
    }
}

impl Scan {
    fn begin(ctx: &Context) -> Self {
        let leaving = end_maintenance(ctx);
        let facts = ctx.datanodes.repair_facts();
        let is_alive = |storage| facts.members.get(&storage).is_some_and(|member| member.liveness != Liveness::Dead);
        ctx.status.orders.give_up(is_alive);
        let (blocks, nodes) = (BlockCounts::default(), Counts::default());
        Self { started: Instant::now(), after: None, blocks, nodes, leaving, volumes: facts.draining_volumes }
    }
}

/// Proposes the removal of replicas that are damaged or too many.
fn remove(ctx: &Context, removals: &[Command]) {
    for removals in removals.chunks(AT_ONCE) {
        for outcome in ctx.propose(removals.to_vec()) {
            match outcome {
                Ok(_) => ctx.status.counters.done(BackgroundTask::Repair, 1),
                Err(error) => debug!(%error, "replica removal refused"),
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

/// Orders a copy, or returns the removal that a block needs.
fn plan(
    ctx: &Context,
    verifications: &mut Verifications,
    block: BlockId,
    row: &BlockRow,
    facts: &Facts,
) -> Option<Command> {
    if ctx.status.orders.is_copying(block) {
        return None;
    }
    let (urgency, work) = repair::plan(block, row, facts, SEED)?;
    match work {
        RepairStep::Copy { sources, target } => {
            order_copy(ctx, block, row, &sources, target, urgency, facts);
            None
        }
        RepairStep::RemoveExcess { .. } | RepairStep::DropBad { .. } if !ctx.may_delete() => None,
        RepairStep::RemoveExcess { replica }
            if repair::to_verify(row, facts, replica)
                .is_some_and(|staying| !verifications.confirm(&ctx.status.orders, block, row, &staying)) =>
        {
            None
        }
        RepairStep::RemoveExcess { replica } | RepairStep::DropBad { replica } => {
            info!(%block, storage = %replica.storage, "replica is no longer needed");
            Some(Command::RemoveReplica(RemoveReplica { block, generation: row.generation, storage: replica.storage }))
        }
    }
}

/// Has a datanode copy a block from the best of its sources, if there is room for another order.
pub(super) fn order_copy(
    ctx: &Context,
    block: BlockId,
    row: &BlockRow,
    sources: &[BlockLocation],
    target: BlockLocation,
    urgency: Urgency,
    facts: &Facts,
) {
    if !ctx.may_copy() {
        return;
    }
    let task = v1::CopyReplica {
        storage: target.storage.as_bytes().to_vec(),
        block: Some(block.into()),
        generation: row.generation.get(),
        length: row.length.get(),
        sources: ctx.datanodes.locations(sources),
        ..Default::default()
    };
    info!(%block, node = %target.node, live = urgency.live, wanted = row.wanted, "replica copy planned");
    let is_lively = |source: &&BlockLocation| {
        facts.members.get(&source.storage).is_some_and(|member| member.liveness == Liveness::Alive)
    };
    let lively = sources.iter().take_while(is_lively).count();
    ctx.status.orders.copy(block, target, urgency, lively, task);
}
