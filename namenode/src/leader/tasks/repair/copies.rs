//! Orders copies of blocks: repairs at once, and moves to another medium while few other copies are pending.

use std::collections::BTreeSet;

use namespace::balance::BalanceMove;
use namespace::repair::{ClusterFacts, Liveness, Urgency};
use namespace::row::{BlockLocation, BlockRow};
use proto::v1;
use tracing::{debug, info};
use types::BlockId;

use crate::leader::context::LeaderContext;
use crate::leader::orders::PlannedCopy;

/// A move begins only while fewer copies than this are pending for each volume of the cluster.
const COPIES_PER_VOLUME: usize = 8;
/// The maximum number of blocks queued for a move. The next scan finds the rest.
const MAX_WAITING: usize = 100_000;

pub(in crate::leader) struct CopyOrder<'a> {
    pub(in crate::leader) block: BlockId,
    pub(in crate::leader) row: &'a BlockRow,
    /// The sources of the copy, best first.
    pub(in crate::leader) sources: &'a [BlockLocation],
    pub(in crate::leader) target: BlockLocation,
    pub(in crate::leader) urgency: Urgency,
    /// The rate limit in bytes per second, or 0 for none.
    pub(in crate::leader) rate: u64,
    /// The bytes that the source reads for each byte of the block.
    pub(in crate::leader) reads: u64,
}

impl CopyOrder<'_> {
    fn task(&self, ctx: &LeaderContext) -> v1::CopyReplica {
        v1::CopyReplica {
            storage: self.target.storage.as_bytes().to_vec(),
            block: Some(self.block.into()),
            generation: self.row.generation.get(),
            length: self.row.length.get(),
            sources: ctx.datanodes.locations(self.sources),
            rate: self.rate,
            resumes: self.row.former().contains(&self.target),
            ..Default::default()
        }
    }
}

/// Orders a copy from the best source, unless the order queue is full.
pub(in crate::leader) fn order_copy(ctx: &LeaderContext, order: &CopyOrder<'_>, facts: &ClusterFacts) {
    if !ctx.may_copy(order.urgency) {
        return;
    }
    let CopyOrder { block, row, sources, target, urgency, reads, .. } = *order;
    info!(%block, node = %target.node, live = urgency.live, wanted = row.copies(), "replica copy planned");
    let is_good_source = |source: &&BlockLocation| {
        let is_alive = facts.live(source).is_some_and(|member| member.liveness == Liveness::Alive);
        source.storage.is_decoder() || (is_alive && !row.bad.contains(source) && !row.former().contains(source))
    };
    let good_sources = sources.iter().take_while(is_good_source).count();
    ctx.status.orders.copy(block, PlannedCopy { target, urgency, good_sources, reads, task: order.task(ctx) });
}

/// The blocks that are to move to the medium of their class.
#[derive(Default)]
pub(super) struct MediumMoves {
    waiting: BTreeSet<BlockId>,
    /// The number of pending copies at which no further move starts.
    limit: usize,
}

impl MediumMoves {
    /// Removes and returns the queued blocks that can be moved now.
    pub(super) fn advance(&mut self, ctx: &LeaderContext) -> Vec<BlockId> {
        let capacity = self.copy_capacity(ctx);
        std::iter::from_fn(|| self.waiting.pop_first()).take(capacity).collect()
    }

    fn copy_capacity(&self, ctx: &LeaderContext) -> usize {
        self.limit.saturating_sub(ctx.status.orders.copies()).min(ctx.status.orders.copy_capacity(Urgency::LOWEST))
    }

    /// Orders or queues a move. The job runner later commits the new replica and removes the old one.
    pub(super) fn order(&mut self, ctx: &LeaderContext, step: &BalanceMove, row: &BlockRow, facts: &ClusterFacts) {
        let BalanceMove { block, source, target, .. } = *step;
        self.limit = COPIES_PER_VOLUME * facts.members.len();
        if !ctx.may_delete() {
            return;
        }
        if self.copy_capacity(ctx) == 0 {
            self.waiting.extend((self.waiting.len() < MAX_WAITING).then_some(block));
            return;
        }
        debug!(%block, from = %source.node, to = %target.node, "moving a replica to another medium");
        let mut sources = row.replicas.clone();
        sources.sort_by_key(|location| *location != source);
        let urgency = Urgency::LOWEST;
        let rate = ctx.settings.coding.coding_rate.get();
        let task = CopyOrder { block, row, sources: &sources, target, urgency, rate, reads: 1 }.task(ctx);
        let instead_of = source.storage.as_bytes().to_vec();
        let task = v1::CopyReplica { instead_of, ..task };
        ctx.status.orders.copy(block, PlannedCopy { target, urgency, good_sources: 1, reads: 1, task });
    }
}
