//! Decides whether a stripe should be dissolved, so that its live members can be replicated or coded again.

use std::collections::BTreeMap;
use std::time::Duration;

use types::Timestamp;
use types::storage_class::{ClassId, CodeChoice, ErasureCode};

use super::topology::{choose_code, fits_racks};
use crate::model::BlockRow;
use crate::model::backup::RETAINED;
use crate::model::class::StorageGoal;
use crate::model::margin::AUTO_PARITY;
use crate::model::stripe::Stripe;
use crate::planning::repair::ClusterFacts;

/// The dead data that a stripe may keep.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetirementLimits {
    /// In percent of the bytes of its members.
    pub dead_share: u8,
    pub dead_age: Duration,
    /// Members that died up to this time are to be freed, because an operator has requested it.
    pub reclaimed: Option<Timestamp>,
    /// No backup needs the members that compaction has replaced up to this time.
    pub released: Timestamp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RetirementReason {
    /// A column has no host, or cannot be rebuilt, or the parity is wrong.
    Irreparable,
    /// The class or the replication of a member requires other protection.
    Requirements,
    DeadData,
    /// The cluster has grown, and a wider code saves a tenth of the space.
    WiderCode,
}

/// Returns one goal for each class and rack policy of the live members: the goal of the youngest member. The members of
/// a class thus change their stage together, rather than retiring the stripe one after the other.
fn goals(stripe: &Stripe, facts: &ClusterFacts) -> Vec<StorageGoal> {
    let mut youngest: BTreeMap<(Option<ClassId>, usize), &BlockRow> = BTreeMap::new();
    for (_, row) in stripe.live_members() {
        let racks = facts.rule(row).racks(row.wanted.into()).max(2);
        let known = youngest.entry((row.class, racks)).or_insert(row);
        if row.committed_at > known.committed_at {
            *known = row;
        }
    }
    youngest.into_values().map(|row| facts.goal(row)).collect()
}

/// Returns the goal by which the columns are placed.
pub fn goal(stripe: &Stripe, facts: &ClusterFacts) -> StorageGoal {
    let strictness = |goal: &StorageGoal| (goal.stage.medium.is_some(), !goal.ignores_racks, goal.extra_racks);
    goals(stripe, facts).into_iter().max_by_key(strictness).unwrap_or_default()
}

pub(super) fn reason(stripe: &Stripe, facts: &ClusterFacts, limits: &RetirementLimits) -> Option<RetirementReason> {
    let goals = goals(stripe, facts);
    let medium = goal(stripe, facts).stage.medium;
    let is_unmet = |goal: &StorageGoal| {
        goal.stage.medium.is_some_and(|own| Some(own) != medium) || !meets(stripe.code, goal, facts)
    };
    if goals.iter().any(is_unmet) || stripe.live_members().any(|(_, row)| !row.is_protected_by(stripe.code)) {
        return Some(RetirementReason::Requirements);
    }
    // A backup relies on this stripe for the retained member, and a retirement would not free its space.
    if stripe.members().any(|(_, row)| is_retained(row, facts.now, limits)) {
        return None;
    }
    if has_too_much_dead_data(stripe, facts.now, limits) {
        return Some(RetirementReason::DeadData);
    }
    let saves_a_tenth = |goal: &StorageGoal| {
        let best = goal.stage.code.and_then(|choice| choose_code(choice, goal, facts).ok());
        best.is_some_and(|best| 10 * best.width() * stripe.code.data() <= 9 * stripe.code.width() * best.data())
    };
    goals.iter().all(saves_a_tenth).then_some(RetirementReason::WiderCode)
}

/// Returns whether a code satisfies a goal. It also does while the cluster cannot provide the requested one.
fn meets(code: ErasureCode, goal: &StorageGoal, facts: &ClusterFacts) -> bool {
    let Some(choice) = goal.stage.code else { return false };
    let is_requested = match choice {
        CodeChoice::Auto => code.parity() >= AUTO_PARITY,
        CodeChoice::Fixed(requested) => code.parity() == requested.parity() && code.data() <= requested.data(),
    };
    fits_racks(code, goal, facts) && (is_requested || choose_code(choice, goal, facts).is_err())
}

fn is_retained(row: &BlockRow, now: Timestamp, limits: &RetirementLimits) -> bool {
    row.delete_at > Some(now.saturating_add(RETAINED / 2)) && row.dead_at > Some(limits.released)
}

fn has_too_much_dead_data(stripe: &Stripe, now: Timestamp, limits: &RetirementLimits) -> bool {
    let Some(oldest) = stripe.members().filter_map(|(_, row)| row.dead_at).min() else { return false };
    let (live, dead) = stripe.live_and_dead_bytes();
    dead * 100 >= (live + dead) * u64::from(limits.dead_share)
        || oldest.saturating_add(limits.dead_age) <= now
        || Some(oldest) <= limits.reclaimed
}
