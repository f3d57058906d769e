//! Reads that either wait for the disk or use only the page cache.

use std::fs::File;
use std::io::{self, IoSliceMut};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use rustix::io::{Errno, ReadWriteFlags, preadv2};

use crate::identity::VOLUME_FILE;

/// Whether a read may wait for the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadMode {
    Blocking,
    CachedOnly,
}

impl ReadMode {
    /// Fills `buffer`. In the mode `CachedOnly`, fails with `WouldBlock` if some of the bytes are not cached.
    pub(super) fn read_exact_at(self, file: &File, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        match self {
            Self::Blocking => file.read_exact_at(buffer, offset),
            Self::CachedOnly if buffer.is_empty() || read_cached(file, buffer, offset)? == buffer.len() => Ok(()),
            Self::CachedOnly => Err(io::ErrorKind::WouldBlock.into()),
        }
    }
}

fn read_cached(file: &File, buffer: &mut [u8], offset: u64) -> Result<usize, Errno> {
    preadv2(file, &mut [IoSliceMut::new(buffer)], offset, ReadWriteFlags::NOWAIT)
}

/// Returns whether the file system of a volume can read without waiting. On the others, such as FUSE, even a cached `open` may wait.
pub(super) fn supports_cached_reads(root: &Path) -> bool {
    let probe = |file| matches!(read_cached(&file, &mut [0], 0), Ok(_) | Err(Errno::AGAIN));
    File::open(root.join(VOLUME_FILE)).is_ok_and(probe)
}
