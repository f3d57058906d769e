//! Reads replicas from the page cache on the caller's thread. For a short read, the switch to a disk thread and back costs more than the read.
//!
//! Nothing here waits for the disk or for a lock of a block, and nothing reports an error: the caller repeats a failed read on a disk thread.

use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2};
use types::{BlockId, GenStamp};

use super::read::ReadableReplica;
use super::read_mode::ReadMode;
use super::volume::Volume;
use crate::replica::final_path;

impl Volume {
    /// Returns whether reads should try the page cache first.
    ///
    /// A miss starts the kernel's read-ahead, which may block behind a full queue of the device. Jobs that wait for a disk thread
    /// are the sign of such a disk.
    pub(crate) fn may_read_cached(&self) -> bool {
        self.supports_cached_reads && self.disk.queue().depth() == 0
    }

    /// Opens a complete replica if its name and header are cached, and no other job uses its block.
    pub(crate) fn open_cached(&self, block: BlockId, generation: GenStamp) -> Option<ReadableReplica> {
        if !self.may_read_cached() || self.has_failed() || self.blocks.lock().contains_key(&block) {
            return None;
        }
        // An update of the access time would wait for the journal of the file system.
        let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NOATIME;
        let path = final_path(&self.root, block, generation);
        let file = openat2(CWD, path, flags, Mode::empty(), ResolveFlags::CACHED).ok()?;
        self.check_final(file.into(), (block, generation), ReadMode::CachedOnly).ok()
    }
}
