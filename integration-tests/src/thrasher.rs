//! The parts of the thrashers: the record of acknowledged data, the plan of faults, the setup of erasure coding, and the check of space.
//!
//! Invariants, cited by tests:
//! 1. A new state of a path is in the ledger before its operation is sent. The old and the new state both remain
//!    possible until the reply decides between them, and permanently if there is no reply.
//! 2. A visible file is never shorter than its acknowledged data, and never contains a byte that was not sent.
//! 3. A path in an unknown state is not modified again, because a later write could not be distinguished from a delayed
//!    one.
//! 4. The same seed gives the same faults at the same times.
//! 5. Faults stay within the guarantees: at most two datanodes and one namenode are down at a time. A block is damaged
//!    at most once, in one of three complete replicas. A stripe is damaged at most once, in one block.

mod coding;
mod content;
mod coverage;
mod damage;
mod ledger;
mod old_tree;
mod plan;
mod rng;
mod space;
mod work;

pub use coding::{ListedStripe, Stripes, fast_coding, name_on_disk, parity_names, set_default_stage, stripes_in};
pub use content::ExpectedContent;
pub use coverage::{FeatureCoverage, TrackedFeature};
pub use damage::{DamageTracker, DiskReplica, Replicas};
pub use ledger::{Ledger, LedgerMismatch, LedgerTicket, LedgerTime, PathState};
pub use old_tree::{OldTree, ScanMismatch};
pub use plan::{DATANODES, FaultStep, plan};
pub use rng::ThrasherRng;
pub use space::check_space;
pub use work::{WorkerTask, choose};
