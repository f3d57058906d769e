//! The limits of deferred changes, on which the holder of a delegation and the namenodes both rely.

use std::time::Duration;

/// The maximum number of changes that a client has acknowledged but not committed.
pub const QUEUE_CHANGES: usize = 4096;
/// The maximum number of bytes that uncommitted changes may add to the usage of a quota.
pub const QUEUE_RAW_BYTES: u64 = 64 << 20;
/// The maximum number of changes in one commit, and of delegations that it returns.
pub const BATCH_CHANGES: usize = 512;
/// How long a holder may use a delegation after sending the last request that confirmed it.
pub const LIFETIME: Duration = Duration::from_secs(4);
/// How long a holder may stay silent after a recall before its delegations are revoked. It exceeds [`LIFETIME`], so the
/// holder has stopped using them by then.
pub const SILENCE: Duration = Duration::from_secs(5);
