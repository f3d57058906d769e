//! Writes that bypass the page cache, which saves a copy and the allocation of its pages. They still need a sync.

use std::fs::File;
use std::io::{self, IoSlice};

use rustix::fs::{OFlags, fcntl_setfl};
use rustix::io::{pwritev, retry_on_intr};

/// The alignment of addresses, offsets and lengths. It supports sectors of up to 4 KiB.
pub(crate) const ALIGNMENT: usize = 4096;
/// The minimum length of a direct write. Below it, waiting for the disk costs more than the copy.
pub(crate) const MIN_LENGTH: usize = 256 << 10;

pub(crate) fn is_suitable(data: &[u8]) -> bool {
    data.len() >= MIN_LENGTH && data.len().is_multiple_of(ALIGNMENT) && data.as_ptr().addr().is_multiple_of(ALIGNMENT)
}

/// Writes a prefix of `parts` at `offset`, and returns its length. The file is in buffered mode before and afterwards.
///
/// # Errors
/// [`io::ErrorKind::InvalidInput`] if the file system does not support direct writes with this alignment.
pub(crate) fn write(file: &File, parts: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
    fcntl_setfl(file, OFlags::DIRECT)?;
    let written = retry_on_intr(|| pwritev(file, parts, offset));
    fcntl_setfl(file, OFlags::empty())?;
    Ok(written?)
}
