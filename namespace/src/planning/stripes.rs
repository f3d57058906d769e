//! Plans erasure coding: groups blocks into stripes, and keeps stripes complete.
//!
//! 1. No two homes of a stripe share a host. With several racks, the stripe survives the loss of one, or of as many as the policy
//!    `spread` requires, unless a lost column has no other place.
//! 2. A block of a stripe wants one replica, at the home of its column.
//! 3. Other replicas are removed only while all homes are running and complete, and the parity describes the stripe.
//! 4. A stripe is retired only when each live member is in a new stripe or has replicas that give it the same margin.

mod dependence;
mod grouping;
mod health;
mod homes;
mod repair;
mod replacement;
mod retirement;
mod topology;

pub use crate::model::erasures::Erasures;
pub use dependence::{count_nodes, explain, is_exposed, lacks_only_maintenance, lost_without, unreadable_after_stop};
pub use grouping::{CodingCandidate, StripePlan, group, parity_homes};
pub use health::{full_margin, margin};
pub use homes::{is_settled, may_move};
pub use repair::{StripeFacts, StripeStep, StripeWork, StuckReason, plan};
pub use replacement::{has_replicas, successors};
pub use retirement::{RetirementLimits, RetirementReason, goal};
pub use topology::{CodingObstacle, choose_code};

#[cfg(test)]
mod tests;
