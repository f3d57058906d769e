//! Counts the redundancy of open blocks with acknowledged bytes, and recalls those that need repair, which copies only committed blocks.
//!
//! An idle writer notices neither a silent host, nor that a datanode has returned to a cluster in which its block had too few. No
//! writer notices a damaged replica.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use namespace::query::{self, OpenBlock, OpenBlockCursor};
use namespace::repair;
use namespace::row::BlockState;
use namespace::view::{View, ViewError};
use tracing::info;
use types::{BlockId, InodeId};

use super::{BackgroundTask, LeaderTask, NextStep, POLL_INTERVAL};
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;
use crate::leader::redundancy::BlockCounts;

/// The number of leases and of journals read per step.
const PAGE: usize = 1000;
/// The pause after a pass, as a multiple of its work time. Any number of open files then takes 2 % of a core.
const PAUSE_FACTOR: u32 = 50;
/// The shortest time between two recalls for one file. A writer that cannot reach a datanode starts each new block without it.
const RECALL_INTERVAL: Duration = Duration::from_secs(10);
/// The maximum number of blocks that are reported as overdue.
const MAX_OVERDUE: usize = 100;

pub(super) struct OpenBlockMonitor {
    next_pass: Instant,
    pass: OpenBlockPass,
    /// The time of each recall of the last [`RECALL_INTERVAL`].
    recent_recalls: BTreeMap<InodeId, Instant>,
    /// The recalled blocks that were not repaired by the last pass, each with the time of its first recall.
    recalled: BTreeMap<BlockId, Instant>,
}

#[derive(Default)]
struct OpenBlockPass {
    cursor: OpenBlockCursor,
    counts: BlockCounts,
    awaiting_commit: BTreeSet<BlockId>,
    overdue: Vec<OpenBlock>,
    work_time: Duration,
}

impl LeaderTask for OpenBlockMonitor {
    /// Returns `true`, because blocks are still counted in safe mode.
    fn runs_while_suspended(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &LeaderContext, _: &mut RoundEvents) -> Result<NextStep, ViewError> {
        let now = Instant::now();
        if now < self.next_pass {
            return Ok(NextStep::Wait);
        }
        let guard = ctx.store.state();
        let state = guard.snapshot();
        let topology = ctx.datanodes.topology();
        let may_repair = !ctx.is_suspended(Some(BackgroundTask::Repair));
        let suspects = &ctx.status.open_suspects;
        for mut open in self.pass.cursor.next_blocks(&state, PAGE)? {
            suspects.discount(open.block, &mut open.row);
            self.pass.counts.add_redundancy(&open.row, &topology.health);
            let awaits_commit = || repair::awaits_commit(open.block, &open.row, &topology.repair);
            if may_repair && (suspects.contains(open.block) || awaits_commit()) {
                self.recall(ctx, open, now);
            }
        }
        self.pass.work_time += now.elapsed();
        if !self.pass.cursor.is_finished() {
            return Ok(NextStep::Now);
        }
        self.end_pass(ctx, &state)?;
        Ok(NextStep::Wait)
    }
}

impl OpenBlockMonitor {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            next_pass: now,
            pass: OpenBlockPass::default(),
            recent_recalls: BTreeMap::new(),
            recalled: BTreeMap::new(),
        }
    }

    fn recall(&mut self, ctx: &LeaderContext, open: OpenBlock, now: Instant) {
        let OpenBlock { block, writer: Some(writer), .. } = open else { return };
        self.pass.awaiting_commit.insert(block);
        self.recent_recalls.entry(block.inode()).or_insert_with(|| {
            info!(%block, %writer, "recalling an open block for repair");
            ctx.status.recalls.recall_block(writer, block.inode());
            self.recalled.entry(block).or_insert(now);
            now
        });
        let is_overdue = self.recalled.get(&block).is_some_and(|first| now - *first >= RECALL_INTERVAL);
        if is_overdue && self.pass.overdue.len() < MAX_OVERDUE {
            self.pass.overdue.push(open);
        }
    }

    fn end_pass(&mut self, ctx: &LeaderContext, state: &dyn View) -> Result<(), ViewError> {
        let OpenBlockPass { mut counts, awaiting_commit, overdue, work_time, .. } = std::mem::take(&mut self.pass);
        self.recent_recalls.retain(|_, sent| sent.elapsed() < RECALL_INTERVAL);
        let suspects = &ctx.status.open_suspects;
        self.recalled.retain(|block, _| {
            awaiting_commit.contains(block) || suspects.contains(*block) || ctx.status.orders.is_copying(*block)
        });
        verify_committed_suspects(ctx, state)?;
        // The next scan may be hours away, and the cluster must not look healthy between the commit and the copy.
        let facts = ctx.datanodes.health_facts();
        for block in self.recalled.keys().filter(|block| !awaiting_commit.contains(block)) {
            if let Some(mut row) = query::block(state, *block)?.filter(|row| row.state == BlockState::Committed) {
                suspects.discount(*block, &mut row);
                counts.add_redundancy(&row, &facts);
            }
        }
        ctx.status.redundancy.set_open(counts, overdue);
        self.next_pass = Instant::now() + POLL_INTERVAL.max(work_time * PAUSE_FACTOR);
        Ok(())
    }
}

/// Orders the verification of the suspect replicas whose blocks are committed, and forgets those that are not listed any more.
fn verify_committed_suspects(ctx: &LeaderContext, state: &dyn View) -> Result<(), ViewError> {
    for block in ctx.status.open_suspects.blocks() {
        let row = query::block(state, block)?;
        ctx.status.open_suspects.retain(block, |storage| {
            let Some(row) = &row else { return false };
            let Some(location) = row.replicas.iter().find(|location| location.storage == storage) else { return false };
            if row.state == BlockState::Committed {
                ctx.status.orders.check(*location, block, row.generation, row.length);
            }
            true
        });
    }
    Ok(())
}
