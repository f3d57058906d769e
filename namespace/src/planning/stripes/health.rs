//! The erasures and the margin of a stripe, given the leader's facts.

use super::retirement;
use super::topology::rack_losses;
use crate::model::erasures::Erasures;
use crate::model::margin::Margin;
use crate::model::stripe::Stripe;
use crate::planning::availability::dependable_domain;
use crate::planning::repair::ClusterFacts;

impl Erasures {
    /// Returns the blocks without a good replica on a live volume.
    pub fn of(stripe: &Stripe, facts: &ClusterFacts) -> Self {
        Self::new(stripe, |location| facts.live(location).is_some())
    }
}

/// Returns the margin of a stripe. It is negative only if a live member is lost, and not while it depends on a volume that may return.
pub fn margin(stripe: &Stripe, facts: &ClusterFacts) -> Margin {
    let margin = Margin::of_stripe(stripe, |location| dependable_domain(location, facts));
    let is_lost = || Erasures::of(stripe, facts).lost_members(stripe).next().is_some();
    if margin == Margin::LOST && !is_lost() { Margin::NONE } else { margin }
}

/// Returns the margin that a stripe has when it is complete and its columns are in the right racks.
pub fn full_margin(stripe: &Stripe, facts: &ClusterFacts) -> Margin {
    let parity = stripe.code.parity();
    let racks = rack_losses(facts, &retirement::goal(stripe, facts)).min(parity);
    Margin { hosts: parity as i8, racks: racks as i8 }
}
