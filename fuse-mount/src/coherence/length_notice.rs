//! Raises the length that the kernel has for a file. FUSE has no notification for that.
//!
//! `FUSE_NOTIFY_STORE` extends a file before it copies its data, unless there is none. A real byte could replace one that a
//! mapping has just changed, so the notification has one byte at an invalid address: the copy fails, and the length stays.

use std::io;
use std::os::fd::{AsRawFd as _, BorrowedFd};

use fuser::INodeNo;

const FUSE_NOTIFY_STORE: u32 = 4;

/// A `fuse_out_header`, followed by a `fuse_notify_store_out`.
#[repr(C)]
struct StoreHeader {
    message_length: u32,
    code: u32,
    unique: u64,
    node: u64,
    offset: u64,
    size: u32,
    padding: u32,
}

/// Makes the kernel's length at least `length`. Blocks while a request has locked the last page.
pub(super) fn raise_length(connection: BorrowedFd<'_>, node: INodeNo, length: u64) -> io::Result<()> {
    let Some(offset) = length.checked_sub(1) else { return Ok(()) };
    let mut header = StoreHeader {
        message_length: size_of::<StoreHeader>() as u32 + 1,
        code: FUSE_NOTIFY_STORE,
        unique: 0,
        node: node.0,
        offset,
        size: 1,
        padding: 0,
    };
    let parts = [
        libc::iovec { iov_base: (&raw mut header).cast(), iov_len: size_of::<StoreHeader>() },
        libc::iovec { iov_base: std::ptr::null_mut(), iov_len: 1 },
    ];
    // SAFETY: The descriptor is open, and only the kernel follows the pointers, which it checks and only reads.
    if unsafe { libc::writev(connection.as_raw_fd(), parts.as_ptr(), 2) } >= 0 {
        return Ok(());
    }
    let error = io::Error::last_os_error();
    // With `ENOENT`, the kernel has forgotten the inode.
    if matches!(error.raw_os_error(), Some(libc::EFAULT | libc::ENOENT)) { Ok(()) } else { Err(error) }
}
