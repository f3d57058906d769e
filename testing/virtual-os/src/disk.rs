//! The timing and the faults of a disk.

use std::collections::BTreeSet;
use std::ffi::c_int;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;

use crate::durable_tree::{DurableTree, descriptor_path};
use crate::random::Random;

/// The mean duration of a sync on a healthy disk.
const SYNC_TIME: Duration = Duration::from_millis(1);

/// The injected faults of a disk. The default has none.
#[derive(Debug, Clone, Copy, Default)]
pub struct DiskFaults {
    /// The mean time that is added to each sync.
    pub delay: Duration,
    /// Whether reads, writes and syncs wait.
    pub is_hung: bool,
    /// Whether the file system reports no free space, and writes fail with `ENOSPC`.
    pub is_full: bool,
    /// The number of the next reads that succeed before `failing_reads` apply.
    pub good_reads: u32,
    /// The number of the next reads that fail with `EIO`.
    pub failing_reads: u32,
    /// Whether the first read of each file fails with `EIO`.
    pub fails_first_reads: bool,
    /// The number of the next syncs that fail with `EIO`, and make nothing durable.
    pub failing_syncs: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    Write,
    Sync,
}

#[derive(Debug)]
pub(crate) struct DiskState {
    pub(crate) host: usize,
    pub(crate) capacity: u64,
    pub(crate) tree: DurableTree,
    pub(crate) faults: DiskFaults,
    pub(crate) random: Random,
    /// The inodes whose first read has failed.
    pub(crate) failed_files: BTreeSet<u64>,
}

impl DiskState {
    pub(crate) fn sync_time(&mut self) -> Duration {
        self.random.around(SYNC_TIME + self.faults.delay)
    }

    /// Returns the error with which an access fails, if any.
    pub(crate) fn check(&mut self, file: c_int, access: Access) -> Result<(), c_int> {
        if !self.faults.fails_first_reads {
            self.failed_files.clear();
        } else if access == Access::Read
            && self.failed_files.insert(fs::metadata(descriptor_path(file)).expect("the file is open").ino())
        {
            return Err(libc::EIO);
        }
        let remaining = match access {
            Access::Write => return if self.faults.is_full { Err(libc::ENOSPC) } else { Ok(()) },
            Access::Read if self.faults.good_reads > 0 => {
                self.faults.good_reads -= 1;
                return Ok(());
            }
            Access::Read => &mut self.faults.failing_reads,
            Access::Sync => &mut self.faults.failing_syncs,
        };
        if *remaining == 0 {
            return Ok(());
        }
        *remaining -= 1;
        Err(libc::EIO)
    }
}
