//! The clock of delegations.
//!
//! [`Instant::now`] stands still while the machine is suspended, and the leader revokes delegations meanwhile. All instants of the
//! deferral therefore come from [`now`], and must not be passed to timers.

use std::sync::LazyLock;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

static ORIGIN: LazyLock<(Instant, Duration)> = LazyLock::new(|| (Instant::now(), since_boot()));

/// Returns the current time, which includes the time spent in suspend.
pub(crate) fn now() -> Instant {
    let (instant, booted) = *ORIGIN;
    instant + (since_boot() - booted)
}

fn since_boot() -> Duration {
    clock_gettime(ClockId::Boottime).try_into().expect("the time since boot is not negative")
}
