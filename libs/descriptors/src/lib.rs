//! Divides the file descriptors of a process among caches, connections and storage.
//!
//! Each [`DescriptorUse`] stops at a share of the limit, and the last eighth stays free for the files without which a server must
//! stop. The kernel assigns the lowest free number, so that number counts all descriptors of the process, and nothing else has to.

use std::io;
use std::os::fd::{AsFd, AsRawFd as _};
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::io::{Errno, fcntl_dupfd_cloexec};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The limit of the systemd units. A hard limit can be a billion, and some child processes close every possible descriptor.
const WANTED: u64 = 1 << 20;

/// Whether [`claim_all`] was called. In another program that uses the client library, connections may take every free descriptor.
static IS_CLAIMED: AtomicBool = AtomicBool::new(false);

/// The purpose of a descriptor, from the least to the most important.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DescriptorUse {
    /// A file that stays open only to save time.
    Cache,
    /// A connection from a client.
    Client,
    /// A connection that the cluster needs in order to serve its clients, or to be monitored.
    Cluster,
}

impl DescriptorUse {
    /// Returns the number of open descriptors from which no further one is given to this use.
    pub fn ceiling(self) -> usize {
        let limit = getrlimit(Resource::Nofile).current.and_then(|limit| usize::try_from(limit).ok());
        let eighths = match self {
            Self::Cache => 4,
            Self::Client | Self::Cluster if !IS_CLAIMED.load(Ordering::Relaxed) => 8,
            Self::Client => 6,
            Self::Cluster => 7,
        };
        limit.unwrap_or(usize::MAX) / 8 * eighths
    }

    /// Returns whether another descriptor may be opened for this use.
    pub fn has_room(self) -> bool {
        match fcntl_dupfd_cloexec(io::stderr(), 0) {
            Ok(lowest_free) => usize::try_from(lowest_free.as_raw_fd()).is_ok_and(|number| number < self.ceiling()),
            Err(error) => error != Errno::MFILE,
        }
    }

    /// Fails unless another descriptor may be opened for this use.
    pub fn check(self) -> io::Result<()> {
        if self.has_room() {
            return Ok(());
        }
        let ceiling = self.ceiling();
        Err(io::Error::other(format!(
            "{ceiling} descriptors are in use, and the rest are reserved; raise `ulimit -Hn`"
        )))
    }
}

/// Raises the soft limit towards the hard one, and begins to keep the reserves. A login shell allows 1,024 descriptors, for the sake of select(2).
pub fn claim_all() {
    let limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.map_or(WANTED, |maximum| maximum.min(WANTED));
    if limit.current.is_some_and(|current| current < wanted) {
        // If a sandbox forbids this, the process runs with the limit that it was given.
        setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), ..limit }).ok();
    }
    IS_CLAIMED.store(true, Ordering::Relaxed);
}

/// Lets as many connections wait for a listener as the kernel allows (`net.core.somaxconn`). They take no descriptor there. Beyond the
/// default of 128, the kernel drops those of a burst, and their clients wait for a second or get a reset.
pub fn lengthen_queue(listener: impl AsFd) {
    // The listener works with its present queue too.
    rustix::net::listen(listener, i32::MAX).ok();
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    /// It is the only test of this crate, because it lowers the limit of its process permanently.
    #[test]
    fn uses_stop_in_the_order_of_their_importance() {
        setrlimit(Resource::Nofile, Rlimit { current: Some(32), maximum: Some(64) }).expect("a limit can be lowered");
        let uses = [DescriptorUse::Cache, DescriptorUse::Client, DescriptorUse::Cluster];
        assert_eq!(uses.map(DescriptorUse::ceiling), [16, 32, 32]);
        claim_all();
        let mut files = Vec::new();
        for (purpose, ceiling) in uses.into_iter().zip([32, 48, 56]) {
            while purpose.has_room() {
                files.push(File::open("/dev/null").expect("there is room"));
            }
            assert_eq!(files.last().map(|file| file.as_raw_fd() + 1), Some(ceiling));
            assert!(purpose.check().is_err());
        }
        files.extend(std::iter::from_fn(|| File::open("/dev/null").ok()));
        assert!(!DescriptorUse::Cluster.has_room());
        files.truncate(1);
        assert!(DescriptorUse::Cache.has_room());
    }
}
