//! The invalidations that are queued for the kernel.

use types::InodeId;

use super::dentry_key::DentryKey;

/// An invalidation of names or pages in the kernel. It waits for requests in progress, so dedicated threads send it.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum KernelNotice {
    Name(DentryKey),
    /// Invalidates a changed name that was granted the short lifetime, if any.
    UntrackedName(DentryKey),
    Pages(InodeId),
    /// Raises the length of a file to at least this value.
    Length(InodeId, u64),
    /// Invalidates an evicted name and the attributes of its inode.
    Evicted(DentryKey, InodeId),
    /// Ends the watch of a directory. It is queued after the directory's invalidations (invariant 4).
    Unwatch(InodeId),
}
