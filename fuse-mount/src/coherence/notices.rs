//! Sends invalidations of names and pages to the kernel.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::sync::Weak;

use fuser::{INodeNo, Notifier};
use tokio::sync::mpsc;
use tracing::debug;

use super::Coherence;
use super::invalidation::KernelNotice;

/// The capacity of each queue of notices.
pub(super) const QUEUE_CAPACITY: usize = 1 << 12;

/// The receiving ends of the queues, which [`Coherence::serve`] drains.
#[derive(Debug)]
pub(crate) struct NoticeQueues {
    pub(super) names: mpsc::Receiver<KernelNotice>,
    pub(super) pages: mpsc::Receiver<KernelNotice>,
    /// Evictions, which come in batches so large that they would delay other invalidations.
    pub(super) evicted: mpsc::Receiver<KernelNotice>,
}

/// Sends notices to the kernel until unmount. Each blocks until the requests on its inode have finished.
pub(super) fn send_notices(
    mut notices: mpsc::Receiver<KernelNotice>,
    notifier: &Notifier,
    coherence: &Weak<Coherence>,
) {
    while let Some(notice) = notices.blocking_recv() {
        let Some(coherence) = coherence.upgrade() else { return };
        let notices_enabled = coherence.notices_enabled.read();
        if !*notices_enabled {
            continue;
        }
        let ids = coherence.ids;
        let result = match &notice {
            KernelNotice::Name(key) => {
                expire_dentry(notifier, ids.to_kernel(key.directory), OsStr::from_bytes(&key.name))
            }
            KernelNotice::Pages(inode) => notifier.inval_inode(ids.to_kernel(*inode), 0, 0),
            KernelNotice::Evicted(key, inode) => {
                let result = expire_dentry(notifier, ids.to_kernel(key.directory), OsStr::from_bytes(&key.name));
                coherence.finish_eviction();
                result.and_then(|()| notifier.inval_inode(ids.to_kernel(*inode), -1, 0))
            }
            KernelNotice::Unwatch(directory) => {
                coherence.unwatch(*directory);
                Ok(())
            }
        };
        match result {
            Ok(()) => {}
            // A directory that is in use cannot be dropped, but the kernel looks it up again anyway.
            Err(error) if matches!(error.raw_os_error(), Some(libc::ENOTEMPTY | libc::EBUSY | libc::ENOTDIR)) => {}
            Err(error) => {
                debug!(?notice, %error, "the file system is unmounted");
                return;
            }
        }
    }
}

/// Makes the kernel revalidate a name before its next use. `inval_entry` would instead unhash directories that are in
/// use, so that getcwd(2) fails in them and mounts below are detached. It is the fallback for kernels before 6.2.
fn expire_dentry(notifier: &Notifier, directory: INodeNo, name: &OsStr) -> io::Result<()> {
    match notifier.expire_entry(directory, name) {
        Err(error) if error.raw_os_error() == Some(libc::ENOTSUP) => notifier.inval_entry(directory, name),
        result => result,
    }
}
