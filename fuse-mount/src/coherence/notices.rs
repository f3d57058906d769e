//! What the kernel is told to drop, besides attributes.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::sync::Weak;

use fuser::{INodeNo, Notifier};
use tokio::sync::mpsc;
use tracing::debug;

use super::Coherence;
use super::kept::Notice;

/// Notices on their way to the kernel.
pub(super) const NOTICES: usize = 1 << 12;

/// What [`Coherence::serve`] passes on.
#[derive(Debug)]
pub(crate) struct Notices {
    pub(super) names: mpsc::Receiver<Notice>,
    pub(super) pages: mpsc::Receiver<Notice>,
    /// Names for which there is no room: so many that news would wait behind them.
    pub(super) given_up: mpsc::Receiver<Notice>,
}

/// Tells the kernel what to drop, until nothing is mounted any more. Each waits for requests under way on what it names.
pub(super) fn pass_on(mut notices: mpsc::Receiver<Notice>, notifier: &Notifier, coherence: &Weak<Coherence>) {
    while let Some(notice) = notices.blocking_recv() {
        let Some(coherence) = coherence.upgrade() else { return };
        let passes_notices = coherence.passes_notices.read();
        if !*passes_notices {
            continue;
        }
        let numbers = coherence.numbers;
        let passed = match &notice {
            Notice::Name(slot) => expire(notifier, numbers.to_kernel(slot.directory), OsStr::from_bytes(&slot.name)),
            Notice::Pages(inode) => notifier.inval_inode(numbers.to_kernel(*inode), 0, 0),
            Notice::GivenUp(slot, inode) => {
                let expired = expire(notifier, numbers.to_kernel(slot.directory), OsStr::from_bytes(&slot.name));
                coherence.given_up();
                expired.and_then(|()| notifier.inval_inode(numbers.to_kernel(*inode), -1, 0))
            }
            Notice::Unwatch(directory) => {
                coherence.unwatch(*directory);
                Ok(())
            }
        };
        match passed {
            Ok(()) => {}
            // A directory that cannot be dropped now, somewhere above what is in use, is looked up again anyway.
            Err(error) if matches!(error.raw_os_error(), Some(libc::ENOTEMPTY | libc::EBUSY | libc::ENOTDIR)) => {}
            Err(error) => {
                debug!(?notice, %error, "the file system is unmounted");
                return;
            }
        }
    }
}

/// Has the kernel look a name up again before it is used. `inval_entry` would instead unhash directories that are in use, so that getcwd(2)
/// fails in them and mounts below are detached; kernels before 6.2 have nothing else.
fn expire(notifier: &Notifier, directory: INodeNo, name: &OsStr) -> io::Result<()> {
    match notifier.expire_entry(directory, name) {
        Err(error) if error.raw_os_error() == Some(libc::ENOTSUP) => notifier.inval_entry(directory, name),
        expired => expired,
    }
}
