//! The gate that every deletion of a replica of a live block passes, at the time when it is ordered.
//!
//! Hours may lie between the unlisting of a replica and its deletion, and the other replicas may be lost meanwhile.
//!
//! 1. A replica is deleted only while another one that readers can rely on has recently been verified.
//! 2. An intact replica is not deleted if the block would end below both its present and its wanted margin. The present
//!    margin includes the leaving replica.
//! 3. A damaged replica is deleted even while its block lacks replicas, because it may occupy the only possible target.

use types::{BlockId, GenStamp, StorageId};

use crate::model::block::ReplicaCondition;
use crate::model::margin::Margin;
use crate::model::stripe::Stripe;
use crate::model::{BlockLocation, BlockRow, BlockState};
use crate::planning::availability::{dependable, dependable_domain, is_running};
use crate::planning::facts::ClusterFacts;

/// A replica whose deletion is due, with the current state of its block.
#[derive(Debug, Clone, Copy)]
pub struct LeavingReplica<'a> {
    pub block: BlockId,
    pub location: BlockLocation,
    /// The generation up to which the deletion applies.
    pub generation: GenStamp,
    pub row: &'a BlockRow,
    pub stripe: Option<&'a Stripe>,
}

/// The recent knowledge of the leader about one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaEvidence {
    /// Its datanode has read it.
    Found(ReplicaCondition),
    /// Its datanode could not check it, for a reason that is unrelated to the replica.
    Unavailable,
    Unknown,
}

/// The next step for a leaving replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeletionVerdict {
    Delete,
    /// Verify this replica, and then judge again. It is the leaving one or a good one.
    Verify(BlockLocation),
    /// Cancel the deletion, and list the replica again.
    Retain(ReplicaCondition),
    /// Do nothing until a datanode returns.
    Withhold,
}

/// Decides about a leaving replica. Without `can_retain`, only invariant 1 holds: a replica that was withheld for its
/// margin would block its volume as a target for ever.
pub fn judge(
    leaving: &LeavingReplica<'_>,
    facts: &ClusterFacts,
    can_retain: bool,
    evidence: impl Fn(StorageId) -> ReplicaEvidence,
) -> DeletionVerdict {
    const INTACT: ReplicaEvidence = ReplicaEvidence::Found(ReplicaCondition::Intact);
    let LeavingReplica { location, generation, row, .. } = *leaving;
    // Replicas with acknowledged bytes of an open block are former replicas, and not leaving.
    if row.state != BlockState::Committed {
        return DeletionVerdict::Delete;
    }
    // The order would wait for the datanode, and be outdated when it arrives.
    if !is_running(&location, facts) {
        return DeletionVerdict::Withhold;
    }
    let own = match generation < row.generation {
        true => ReplicaEvidence::Found(ReplicaCondition::Partial),
        false => evidence(location.storage),
    };
    let keep = match own {
        _ if !can_retain => DeletionVerdict::Withhold,
        ReplicaEvidence::Found(condition) => DeletionVerdict::Retain(condition),
        ReplicaEvidence::Unavailable => DeletionVerdict::Withhold,
        ReplicaEvidence::Unknown => DeletionVerdict::Verify(location),
    };
    let may_be_intact = own == INTACT || !matches!(own, ReplicaEvidence::Found(_));
    if can_retain && may_be_intact && lowers_margin(leaving, facts) {
        return keep;
    }
    let copy_with = |wanted| dependable(row, facts).filter(|copy| evidence(copy.storage) == wanted).last().copied();
    match copy_with(INTACT) {
        Some(_) => DeletionVerdict::Delete,
        None => copy_with(ReplicaEvidence::Unknown).map_or(keep, DeletionVerdict::Verify),
    }
}

/// Returns whether `KeepMargin` would refuse to remove the leaving replica if it were good.
fn lowers_margin(
    &LeavingReplica { block, location, row, stripe, .. }: &LeavingReplica<'_>,
    facts: &ClusterFacts,
) -> bool {
    let locate = |location: &BlockLocation| dependable_domain(location, facts);
    let mut row_before = row.clone();
    row_before.replicas.push(location);
    let Some(stripe) = stripe else {
        let before = Margin::of_replicas(&row_before, locate);
        return !Margin::of_replicas(row, locate).keeps(before, facts.wanted_margin(row));
    };
    // This is the usual case, in which the replica was trimmed and nothing has failed since.
    let is_settled = stripe.columns.iter().all(|column| {
        locate(&column.home).is_some() && column.blocks.iter().all(|(_, row)| row.replicas.contains(&column.home))
    });
    if is_settled {
        return false;
    }
    let mut stripe_before = stripe.clone();
    let rows = stripe_before.columns.iter_mut().flat_map(|column| &mut column.blocks);
    rows.filter(|(member, _)| *member == block).for_each(|(_, row)| row.clone_from(&row_before));
    let [coded_before, coded] = [&stripe_before, stripe].map(|stripe| Margin::of_stripe(stripe, locate));
    stripe_before.live_members().zip(stripe.live_members()).any(|((_, row_before), (_, row))| {
        let before = Margin::of_replicas(row_before, locate).most(coded_before);
        !Margin::of_replicas(row, locate).most(coded).keeps(before, facts.wanted_margin(row))
    })
}

#[cfg(test)]
mod tests;
