//! The limit on open descriptors.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The limit of the systemd units. A hard limit can be a billion, and some child processes close every possible descriptor.
const WANTED: u64 = 1 << 20;

/// Raises the soft limit towards the hard one. A login shell allows 1,024 descriptors, for the sake of select(2).
pub(crate) fn raise_limit() {
    let limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.map_or(WANTED, |maximum| maximum.min(WANTED));
    if limit.current.is_some_and(|current| current < wanted) {
        // If a sandbox forbids this, the process runs with the limit that it was given.
        setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), ..limit }).ok();
    }
}
