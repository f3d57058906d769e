//! The limits of deferred changes, on which the holder of a delegation and the namenodes both rely.

use std::time::Duration;

/// Changes that a client has acknowledged and not committed.
pub const QUEUE_CHANGES: usize = 4096;
/// What they add to the usage of a quota.
pub const QUEUE_RAW_BYTES: u64 = 64 << 20;
/// Changes in one commit, and delegations that it returns.
pub const BATCH_CHANGES: usize = 512;
/// A holder uses a delegation for so long after it sent the last request that confirmed it.
pub const LIFETIME: Duration = Duration::from_secs(4);
/// A holder that is silent for so long after a recall loses its delegations. Longer than [`LIFETIME`], so that it has stopped using them.
pub const SILENCE: Duration = Duration::from_secs(5);
