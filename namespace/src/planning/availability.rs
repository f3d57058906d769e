//! The replicas that readers can rely on, and the margins of replicated blocks that follow from them.

use std::collections::BTreeSet;

use types::NodeId;

use crate::model::margin::{FailureDomain, Margin};
use crate::model::{BlockLocation, BlockRow, BlockState};
use crate::planning::facts::{Availability, ClusterFacts, Liveness};

pub(super) fn is_running(location: &BlockLocation, facts: &ClusterFacts) -> bool {
    facts.members.get(&location.storage).is_some_and(|member| member.liveness <= Liveness::Held)
        && !facts.hung_volumes.contains(&location.storage)
}

/// Returns whether readers can rely on the working volumes of a datanode. One in maintenance may stop at any time.
pub fn is_dependable_node(liveness: Liveness, standing: Availability) -> bool {
    liveness <= Liveness::Held && standing != Availability::Maintenance
}

/// Returns whether readers can rely on a replica.
pub fn is_dependable(location: &BlockLocation, facts: &ClusterFacts) -> bool {
    let member = facts.members.get(&location.storage).filter(|_| !facts.hung_volumes.contains(&location.storage));
    member.is_some_and(|member| is_dependable_node(member.liveness, facts.node_availability(location.node)))
}

/// Returns the host and the rack of a replica that readers can rely on.
pub(super) fn dependable_domain<'a>(location: &BlockLocation, facts: &'a ClusterFacts) -> Option<FailureDomain<'a>> {
    let volume = &facts.members.get(&location.storage).filter(|_| is_dependable(location, facts))?.candidate;
    Some(FailureDomain { host: &volume.host, rack: &volume.rack })
}

/// Returns the margin that its replicas give a block. It is negative only if none is live, and not while one may return.
pub fn margin(row: &BlockRow, facts: &ClusterFacts) -> Margin {
    let margin = Margin::of_replicas(row, |location| dependable_domain(location, facts));
    let is_live = row.replicas.iter().any(|location| facts.live(location).is_some());
    if is_live { margin.most(Margin::NONE) } else { margin }
}

/// Returns whether `apply` lets replicas take the place of a protection with the margin `before`.
pub fn keeps_margin(after: &BlockRow, before: Margin, facts: &ClusterFacts) -> bool {
    let margin = Margin::of_replicas(after, |location| dependable_domain(location, facts));
    margin != Margin::LOST && margin.keeps(before, facts.wanted_margin(after))
}

/// Returns the good replicas that readers can rely on.
pub fn dependable<'a>(row: &'a BlockRow, facts: &'a ClusterFacts) -> impl Iterator<Item = &'a BlockLocation> {
    row.replicas.iter().filter(|location| is_dependable(location, facts))
}

/// Returns whether one of these datanodes is running and has a good replica of a block.
pub fn is_served_by(row: &BlockRow, facts: &ClusterFacts, nodes: &BTreeSet<NodeId>) -> bool {
    row.replicas.iter().any(|location| nodes.contains(&location.node) && is_running(location, facts))
}

/// Returns whether one of the `stopping` datanodes serves a block that has no dependable replica on another one.
pub fn becomes_unreadable(row: &BlockRow, facts: &ClusterFacts, stopping: &BTreeSet<NodeId>) -> bool {
    let stops = |location: &BlockLocation| stopping.contains(&location.node);
    row.state != BlockState::Pending && is_served_by(row, facts, stopping) && dependable(row, facts).all(stops)
}

/// Returns whether maintenance has left a replicated block unable to survive one more failure.
pub fn is_exposed(row: &BlockRow, facts: &ClusterFacts) -> bool {
    let is_in_maintenance =
        |location: &BlockLocation| facts.node_availability(location.node) == Availability::Maintenance;
    row.replicas.iter().any(is_in_maintenance) && facts.copies(row) > 1 && margin(row, facts).hosts < 1
}
