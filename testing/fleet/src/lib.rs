//! A simulated site: real namenode processes, with datanodes and clients that speak the real protocol and store nothing.
//!
//! One table records which volume holds which block. It is the oracle: no order may delete a last replica, repaired data must span its
//! racks, and the leader's counts must agree with it. See docs/operations/scale.md.

mod datanode;
mod mounts;
mod namenodes;
mod options;
mod orders;
mod scenarios;
mod session;
mod site;
mod stored_state;
mod table;

pub use options::FleetOptions;
pub use scenarios::Scenario;
pub use site::{Fleet, Measurements};
