//! Which blocks stay readable when datanodes stop.

use std::collections::BTreeSet;

use types::NodeId;

use crate::model::{BlockLocation, BlockRow, BlockState};
use crate::planning::repair::{Availability, Facts, Liveness};

pub(super) fn is_running(location: &BlockLocation, facts: &Facts) -> bool {
    facts.members.get(&location.storage).is_some_and(|member| member.liveness <= Liveness::Held)
}

/// Returns whether readers can rely on a replica. A datanode in maintenance may stop at any time.
pub(super) fn is_dependable(location: &BlockLocation, facts: &Facts) -> bool {
    is_running(location, facts) && facts.standing(location.node) != Availability::Maintenance
}

/// Returns the good replicas that readers can rely on.
pub fn dependable<'a>(row: &'a BlockRow, facts: &'a Facts) -> impl Iterator<Item = &'a BlockLocation> {
    row.replicas.iter().filter(|location| is_dependable(location, facts))
}

/// Returns whether one of the `stopping` datanodes serves a block that has no dependable replica on another one.
pub fn becomes_unreadable(row: &BlockRow, facts: &Facts, stopping: &BTreeSet<NodeId>) -> bool {
    let stops = |location: &BlockLocation| stopping.contains(&location.node);
    row.state != BlockState::Pending
        && row.replicas.iter().any(|location| stops(location) && is_running(location, facts))
        && dependable(row, facts).all(stops)
}

/// Returns whether maintenance has left a replicated block unable to survive one more failure.
pub fn is_exposed(row: &BlockRow, facts: &Facts) -> bool {
    let is_in_maintenance = |location: &BlockLocation| facts.standing(location.node) == Availability::Maintenance;
    row.copies() > 1 && row.replicas.iter().any(is_in_maintenance) && dependable(row, facts).count() < 2
}
