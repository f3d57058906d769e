//! Sorts the errors of system calls on a volume by what they say about the disk.

use std::io;

/// The meaning of an error of the file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DiskErrorKind {
    /// The disk is full, or its quota is exceeded.
    Full,
    /// The process lacks descriptors or memory. The disk and the file may be intact.
    Resources,
    /// The disk or its file system is broken.
    Device,
    /// The file is unusable. This includes unknown errors, because a replica that cannot be read must not count.
    File,
    /// The file is absent, or the error is not from a system call.
    Other,
}

impl DiskErrorKind {
    pub(crate) fn of(error: &io::Error) -> Self {
        match error.raw_os_error() {
            _ if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => Self::Full,
            Some(libc::EMFILE | libc::ENFILE | libc::ENOMEM | libc::ENOBUFS | libc::EAGAIN | libc::EINTR) => {
                Self::Resources
            }
            Some(libc::EIO | libc::EROFS | libc::ENXIO | libc::ENODEV | libc::EUCLEAN) => Self::Device,
            Some(libc::ENOENT) | None => Self::Other,
            Some(_) => Self::File,
        }
    }
}
