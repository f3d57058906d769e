//! Plans erasure coding: groups blocks into stripes, and keeps stripes complete.
//!
//! 1. No two homes of a stripe share a host. With several racks, none has more homes than the stripe has parity columns, unless a lost
//!    column has no other place.
//! 2. A block of a stripe wants one replica, at the home of its column.
//! 3. Other replicas are removed only while all homes are running and complete.
//! 4. A stripe is retired only when each live member is in a new stripe or has all its replicas again.

mod dependence;
mod grouping;
mod health;
mod homes;
mod repair;
mod replacement;
mod retirement;
mod topology;

pub use dependence::{count_nodes, explain, is_exposed, lost_without, unreadable_after_stop};
pub use grouping::{CodingCandidate, StripePlan, group, parity_homes};
pub use health::{Erasures, margin};
pub use homes::{is_settled, may_move};
pub use repair::{StripeFacts, StripeStep, StripeWork, plan};
pub use replacement::{lacking_replicas, successors};
pub use retirement::{RetirementLimits, RetirementReason, goal};
pub use topology::{CodingObstacle, choose_code};

#[cfg(test)]
mod tests;
