//! Limits that scale with the size of the machine.

use std::os::fd::RawFd;

use rustix::process::{Resource, getrlimit};

/// Returns half the number of available cores, clamped to `2..=max`.
pub(crate) fn threads(max: usize) -> usize {
    std::thread::available_parallelism().map_or(0, |cores| cores.get() / 2).clamp(2, max)
}

/// Returns the number of descriptors up to which connections are accepted. The last quarter of the limit is kept for the files of the state
/// and of the log, without which the namenode must stop.
pub(crate) fn descriptors_for_connections() -> RawFd {
    let limit = getrlimit(Resource::Nofile).current.and_then(|limit| RawFd::try_from(limit).ok());
    limit.map_or(RawFd::MAX, |limit| limit / 4 * 3)
}
