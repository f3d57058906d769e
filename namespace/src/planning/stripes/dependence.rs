//! Determines which datanodes a stripe depends on, for drains, maintenance and the removal of nodes.

use std::collections::BTreeSet;

use types::{BlockId, NodeId};

use super::health::margin;
use super::repair::{StripeWork, StuckReason};
use crate::model::erasures::Erasures;
use crate::model::stripe::{Column, Stripe};
use crate::model::{BlockLocation, BlockRow};
use crate::planning::availability::{is_dependable, is_running};
use crate::planning::repair::drain::{DrainCounts, DrainExplanation, DrainReason};
use crate::planning::repair::{Availability, ClusterFacts};

/// Counts the live members that can be read with the replicas for which `before` holds, but not with those for which `after` does.
fn newly_lost(stripe: &Stripe, before: impl Fn(&BlockLocation) -> bool, after: impl Fn(&BlockLocation) -> bool) -> u64 {
    let before = Erasures::new(stripe, before);
    let after = Erasures::new(stripe, after);
    after.lost_members(stripe).filter(|block| !before.is_lost(*block)).count() as u64
}

/// Counts the live members that become unreadable when these datanodes stop. A datanode in maintenance may stop at any time.
pub fn unreadable_after_stop(stripe: &Stripe, facts: &ClusterFacts, stopping: &BTreeSet<NodeId>) -> u64 {
    let stops = |at: &BlockLocation| stopping.contains(&at.node);
    if !stripe.blocks().flat_map(|(_, row)| &row.replicas).any(|at| stops(at) && is_running(at, facts)) {
        return 0;
    }
    newly_lost(stripe, |at| is_running(at, facts), |at| is_dependable(at, facts) && !stops(at))
}

/// Counts the live members that need a datanode, because the live replicas on the others cannot restore them.
pub fn lost_without(stripe: &Stripe, facts: &ClusterFacts, node: NodeId) -> u64 {
    if stripe.blocks().flat_map(|(_, row)| &row.replicas).all(|at| at.node != node) {
        return 0;
    }
    Erasures::new(stripe, |at| at.node != node && facts.live(at).is_some()).lost_members(stripe).count() as u64
}

fn awaits_maintenance(stripe: &Stripe, facts: &ClusterFacts) -> bool {
    stripe.columns.iter().any(|column| facts.node_availability(column.home.node) == Availability::Maintenance)
}

/// Returns whether a stripe is complete, except for columns on datanodes in maintenance. These are not rebuilt.
pub fn lacks_only_maintenance(stripe: &Stripe, facts: &ClusterFacts) -> bool {
    let is_expected =
        |at: &BlockLocation| is_running(at, facts) || facts.node_availability(at.node) == Availability::Maintenance;
    awaits_maintenance(stripe, facts) && stripe.blocks().all(|(_, row)| row.replicas.iter().any(is_expected))
}

/// Returns whether maintenance has left a stripe unable to survive one more failure.
pub fn is_exposed(stripe: &Stripe, facts: &ClusterFacts) -> bool {
    awaits_maintenance(stripe, facts) && margin(stripe, facts).hosts < 1
}

/// Counts the blocks of a stripe for all datanodes that have a replica of them.
pub fn count_nodes(counts: &mut DrainCounts, stripe: &Stripe, work: &StripeWork, facts: &ClusterFacts) {
    let erasures = Erasures::of(stripe, facts);
    for column in &stripe.columns {
        for (block, row) in &column.blocks {
            counts
                .add_replicas(*block, row, facts, || blocking_reason((*block, row), column, (work, &erasures), facts));
        }
    }
    if work.urgency.live <= 1 {
        let is_live = |at: &BlockLocation| facts.live(at).is_some();
        let nodes: BTreeSet<NodeId> = stripe.blocks().flat_map(|(_, row)| &row.replicas).map(|at| at.node).collect();
        for node in nodes {
            counts.tallies.entry(node).or_default().last +=
                newly_lost(stripe, is_live, |at| is_live(at) && at.node != node);
        }
    }
}

/// Returns why a block of a stripe holds back a datanode that is to leave, if it does.
pub fn explain(
    stripe: &Stripe,
    work: &StripeWork,
    block: BlockId,
    facts: &ClusterFacts,
    node: NodeId,
) -> Option<DrainExplanation> {
    let rows = stripe.columns.iter().flat_map(|column| column.blocks.iter().map(move |(id, row)| (*id, row, column)));
    let (_, row, column) = rows.into_iter().find(|(id, ..)| *id == block)?;
    if facts.node_availability(node) != Availability::Draining || row.replicas.iter().all(|at| at.node != node) {
        return None;
    }
    let hold = blocking_reason((block, row), column, (work, &Erasures::of(stripe, facts)), facts)?;
    // The homes of lost columns may have moved to empty volumes, so the replicas show which datanodes must return.
    let replicas = stripe.blocks().flat_map(|(_, row)| &row.replicas);
    let silent: BTreeSet<NodeId> = replicas.filter(|at| facts.live(at).is_none()).map(|at| at.node).collect();
    Some(DrainExplanation {
        reason: hold,
        last: lost_without(stripe, facts, node) > 0,
        lacks_room: hold == DrainReason::NoTarget && work.stuck != Some(StuckReason::TooFewHosts),
        dead_nodes: if hold == DrainReason::NoSource { silent.into_iter().collect() } else { Vec::new() },
    })
}

/// A block needs its replicas on volumes that leave until it has one at a home that stays.
fn blocking_reason(
    (block, row): (BlockId, &BlockRow),
    column: &Column,
    (work, erasures): (&StripeWork, &Erasures),
    facts: &ClusterFacts,
) -> Option<DrainReason> {
    if row.replicas.contains(&column.home) && facts.counted(&column.home).is_some() {
        None
    } else if erasures.is_lost(block) {
        Some(DrainReason::NoSource)
    } else if work.has_steps() {
        Some(DrainReason::Waiting)
    } else if work.stuck == Some(StuckReason::LostData) {
        // The block is readable, but its stripe needs its home until the other columns return.
        Some(DrainReason::NoSource)
    } else {
        Some(DrainReason::NoTarget)
    }
}
