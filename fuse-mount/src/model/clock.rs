//! The clock for leases and sessions, which the cluster lets expire while this machine sleeps.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// Returns the time since boot, including the time that the machine slept.
pub(crate) fn time_since_boot() -> Duration {
    clock_gettime(ClockId::Boottime).try_into().expect("CLOCK_BOOTTIME is not negative")
}
