//! Divides the capacity of a process equally among its users, whatever their number of connections.
//!
//! Sharing costs throughput, because short queues make small batches. It therefore starts only when [`RecentUsers`] has seen a second
//! user.

mod recent_users;
mod request_turns;
mod semaphore;

pub use recent_users::RecentUsers;
pub use request_turns::RequestTurns;
pub use semaphore::{FairPermit, FairSemaphore};

/// The uid under which all requests without credentials are scheduled and counted. POSIX gives it to no user.
pub const ANONYMOUS: u32 = u32::MAX;
/// The name of [`ANONYMOUS`] in metrics and reports.
pub const ANONYMOUS_NAME: &str = "(anonymous)";
