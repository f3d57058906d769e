//! A pass over blocks and stripes that plans and counts each of them.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use namespace::repair::drain::DrainCounts;
use namespace::repair::{self, ClusterFacts, Liveness};
use namespace::replica_index::BlockCursor;
use namespace::row::BlockState;
use namespace::stripe::ProtectedData;
use namespace::view::{View, ViewError};
use types::StorageId;

use super::conditions::{ScanConditions, is_affected};
use super::planner::{RepairPlanner, RepairRound};
use crate::leader::redundancy::BlockCounts;
use crate::leader::stripe_status::StripeCounts;

/// The number of rows read per step.
const PAGE: usize = 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ScanKind {
    /// Reads all blocks.
    Audit,
    /// Reads the blocks of volumes that are or were recently affected.
    Survey,
}

pub(super) struct Scan {
    kind: ScanKind,
    cursor: BlockCursor,
    /// The conditions at the start of the scan, without the drains that have ended since.
    pub(super) conditions: ScanConditions,
    pub(super) work_time: Duration,
    pub(super) blocks: BlockCounts,
    pub(super) stripes: StripeCounts,
    pub(super) nodes: DrainCounts,
    /// The surveyed volumes with data that has too few, too many or misplaced replicas.
    pub(super) unsettled: BTreeSet<StorageId>,
    /// Whether an audit has counted a transient outage that no survey will correct.
    pub(super) is_provisional: bool,
}

impl Scan {
    pub(super) fn new(kind: ScanKind, cursor: BlockCursor, conditions: ScanConditions) -> Self {
        Self {
            kind,
            cursor,
            conditions,
            work_time: Duration::ZERO,
            blocks: BlockCounts::default(),
            stripes: StripeCounts::default(),
            nodes: DrainCounts::default(),
            unsettled: BTreeSet::new(),
            is_provisional: false,
        }
    }

    pub(super) const fn is_finished(&self) -> bool {
        self.cursor.is_finished()
    }

    /// Plans and counts one more page.
    pub(super) fn advance(
        &mut self,
        round: &mut RepairRound<'_>,
        planner: &mut RepairPlanner,
        state: &dyn View,
        surveyed: &BTreeSet<StorageId>,
    ) -> Result<(), ViewError> {
        let started = Instant::now();
        let ctx = round.ctx;
        let page = self.cursor.next_data(state, PAGE)?;
        ctx.metrics.leader.add_scanned(if self.kind == ScanKind::Audit { "audit" } else { "survey" }, page.len());
        self.conditions.volumes.draining.retain(|volume| round.facts.facts.draining_volumes.contains(volume));
        let facts = ctx.datanodes.health_facts();
        let is_partial = self.kind == ScanKind::Audit && self.conditions.cluster.is_large;
        for data in &page {
            if self.kind == ScanKind::Survey && !is_settled(data, &facts) {
                self.unsettled.extend(data.volumes().filter(|storage| surveyed.contains(storage)));
            }
            let as_intact = is_partial && is_left_to_survey(data, &facts, surveyed);
            self.is_provisional |= is_partial && !as_intact && has_suspect_volume(data, &facts);
            self.add(round, planner, data, as_intact, &facts);
        }
        if self.is_finished() {
            self.blocks.finish(|volume| ctx.datanodes.absent_volume(volume), self.conditions.cluster.is_reconciling);
        }
        self.work_time += started.elapsed();
        Ok(())
    }

    fn add(
        &mut self,
        round: &mut RepairRound<'_>,
        planner: &mut RepairPlanner,
        data: &ProtectedData,
        as_intact: bool,
        facts: &ClusterFacts,
    ) {
        match data {
            _ if as_intact => self.blocks.add_as_intact(data, facts),
            ProtectedData::Block(_, row) => self.blocks.add(row, facts),
            ProtectedData::Stripe(stripe) => self.blocks.add_stripe(stripe, facts),
        }
        match data {
            ProtectedData::Block(block, row) => {
                self.stripes.add_block(row, facts);
                self.nodes.add(*block, row, &round.facts.facts);
                planner.plan_block(round, *block, row);
            }
            ProtectedData::Stripe(stripe) => {
                let work = planner.plan_stripe(round, stripe);
                match as_intact {
                    true => self.stripes.add_as_intact(stripe, &work, facts),
                    false => self.stripes.add_stripe(stripe, &work, facts),
                }
                namespace::stripes::count_nodes(&mut self.nodes, stripe, &work, &round.facts.facts);
            }
        }
    }
}

/// Returns whether an audit leaves the counting of this data to the survey. Audit counts last for hours, so they must
/// not record a transient outage: a suspect datanode soon returns or is surveyed.
fn is_left_to_survey(data: &ProtectedData, facts: &ClusterFacts, surveyed: &BTreeSet<StorageId>) -> bool {
    let is_surveyed = |storage| {
        surveyed.contains(&storage) || facts.members.get(&storage).is_none_or(|member| is_affected(member, facts))
    };
    data.volumes().any(is_surveyed) || (has_suspect_volume(data, facts) && is_settled(data, facts))
}

fn has_suspect_volume(data: &ProtectedData, facts: &ClusterFacts) -> bool {
    data.volumes().any(|storage| facts.members.get(&storage).is_some_and(|member| member.liveness == Liveness::Suspect))
}

/// Returns whether data has exactly the replicas that it should have.
fn is_settled(data: &ProtectedData, facts: &ClusterFacts) -> bool {
    match data {
        ProtectedData::Block(_, row) if row.state != BlockState::Committed => true,
        ProtectedData::Block(_, row) => {
            let health = repair::health(row, facts);
            !health.short() && row.volumes().count() == health.wanted && !repair::is_crowded(row, facts)
        }
        ProtectedData::Stripe(stripe) => stripe.columns.iter().all(|column| {
            facts.live(&column.home).is_some()
                && column.blocks.iter().all(|(_, row)| row.replicas == [column.home] && row.bad.is_empty())
        }),
    }
}
