//! Plans the stripes that replace retiring ones directly. Their members stay at their homes, and only parity is written.

use std::collections::{BTreeMap, BTreeSet};

use types::BlockId;

use super::grouping::{CodingCandidate, StripePlan, group};
use super::health::margin;
use super::topology::choose_code;
use crate::model::BlockRow;
use crate::model::margin::Margin;
use crate::model::stripe::Stripe;
use crate::planning::availability;
use crate::planning::repair::{self, ClusterFacts};

/// Returns new stripes for the live members of these. A member that is in none of them needs its replicas back.
pub fn successors(stripes: &[Stripe], facts: &ClusterFacts, seed: u64) -> Vec<StripePlan> {
    let mut by_stage = BTreeMap::new();
    for (block, row) in stripes.iter().flat_map(Stripe::live_members) {
        let goal = facts.goal(row);
        let Some(choice) = goal.stage.code else { continue };
        let new = || (goal, choose_code(choice, &goal, facts), Vec::new());
        let (_, code, candidates) = by_stage.entry((goal.class, goal.stage.age, goal.extra_racks)).or_insert_with(new);
        candidates.extend(code.and_then(|code| CodingCandidate::new(*block, row, code, facts)));
    }
    let plans = by_stage
        .into_values()
        .filter_map(|(goal, code, candidates)| Some(group(candidates, (goal, code.ok()?), facts, seed).0));
    plans.flatten().collect()
}

/// Returns the row that a member has after the retirement of its stripe.
pub(super) fn released(row: &BlockRow) -> BlockRow {
    BlockRow { stripe: None, was_coded: Some(true), ..row.clone() }
}

/// Returns the number of replicas that a member needs in addition before it can do without a stripe that has this margin.
pub(super) fn lacking_replicas(row: &BlockRow, margin: Margin, facts: &ClusterFacts) -> usize {
    let released = released(row);
    let health = repair::health(&released, facts);
    let lacking = health.wanted.saturating_sub(health.counted.min(health.live));
    lacking.max(usize::from(!availability::keeps_margin(&released, margin, facts)))
}

/// Returns whether all live members that new stripes do not cover can do without their stripe.
pub fn has_replicas(stripe: &Stripe, covered: &BTreeSet<BlockId>, facts: &ClusterFacts) -> bool {
    let margin = margin(stripe, facts);
    stripe.live_members().all(|(block, row)| covered.contains(block) || lacking_replicas(row, margin, facts) == 0)
}
