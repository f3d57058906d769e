//! Sends invalidations of names and pages to the kernel. Each blocks until the requests on its inode have finished.

use std::ffi::OsStr;
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::ffi::OsStrExt as _;

use fuser::{INodeNo, Notifier};
use nonpoison::{Mutex, RwLock};
use tokio::sync::watch;
use tracing::debug;
use types::InodeId;

use super::Coherence;
use super::kernel_notice::KernelNotice;
use super::length_notice::raise_length;
use super::notice_queue::{NoticeBatch, NoticeQueue};

/// The maximum number of threads that send notices, and thus of blocked inodes that delay no others.
const MAX_SENDERS: usize = 64;

/// The queued notices and the threads that send them.
#[derive(Debug, Default)]
pub(super) struct NoticeSenders {
    state: Mutex<SenderState>,
    /// The value of [`NoticeQueue::progress`].
    progress: watch::Sender<u64>,
    /// Whether notices are discarded. Read-locked for the duration of each send.
    is_stopped: RwLock<bool>,
}

#[derive(Debug, Default)]
struct SenderState {
    queue: NoticeQueue,
    senders: usize,
}

impl NoticeSenders {
    /// Finishes a sender's previous batch and returns its next one. After `None`, the sender must end.
    fn next_batch(&self, previous: Option<NoticeBatch>) -> Option<NoticeBatch> {
        let mut state = self.state.lock();
        if let Some(batch) = previous {
            state.queue.finish(&batch);
            self.progress.send_replace(state.queue.progress());
        }
        let next = state.queue.take();
        state.senders -= usize::from(next.is_none());
        next
    }
}

impl Coherence {
    /// Queues notices without waiting.
    pub(super) fn notify(&self, notices: impl IntoIterator<Item = KernelNotice>) {
        let mut state = self.notices.state.lock();
        notices.into_iter().for_each(|notice| state.queue.push(notice));
        let new_senders = state.queue.concurrency().min(MAX_SENDERS).saturating_sub(state.senders);
        state.senders += new_senders;
        drop(state);
        for coherence in (0..new_senders).filter_map(|_| self.this.upgrade()) {
            self.runtime.spawn_blocking(move || coherence.send_notices());
        }
    }

    /// Waits until the notices that are queued so far have reached the kernel.
    pub(super) async fn flush_notices(&self) {
        let end = self.notices.state.lock().queue.end();
        let mut progress = self.notices.progress.subscribe();
        progress.wait_for(|progress| *progress >= end).await.map(drop).expect("the sender is a field of `self`");
    }

    /// Drops the pages of files that this process does not track, and then runs `done`.
    pub(crate) fn drop_untracked_pages(&self, inodes: Vec<InodeId>, done: impl FnOnce() + Send + 'static) {
        let Some(coherence) = self.this.upgrade().filter(|_| !inodes.is_empty()) else { return };
        self.notify(inodes.into_iter().map(KernelNotice::Pages));
        self.runtime.spawn(async move {
            coherence.flush_notices().await;
            done();
        });
    }

    /// Waits for the notices in flight, and discards all later ones. During a handover, a notice could block on a
    /// request that only the successor will serve.
    pub(crate) fn stop_notices(&self) {
        *self.notices.is_stopped.write() = true;
    }

    fn send_notices(&self) {
        let mut previous = None;
        while let Some(mut batch) = self.notices.next_batch(previous) {
            for notice in batch.drain() {
                let is_stopped = self.notices.is_stopped.read();
                if let Some(notifier) = self.notifier.get().filter(|_| !*is_stopped)
                    && let Err(error) = self.send_notice(notifier, &notice)
                    // A directory that is in use cannot be dropped, but the kernel looks it up again anyway.
                    && !matches!(error.raw_os_error(), Some(libc::ENOTEMPTY | libc::EBUSY | libc::ENOTDIR))
                {
                    debug!(?notice, %error, "the file system is unmounted");
                }
            }
            previous = Some(batch);
        }
    }

    fn send_notice(&self, notifier: &Notifier, notice: &KernelNotice) -> io::Result<()> {
        let ids = self.ids;
        match notice {
            KernelNotice::Name(key) | KernelNotice::UntrackedName(key) => {
                expire_dentry(notifier, ids.to_kernel(key.directory), OsStr::from_bytes(&key.name))
            }
            KernelNotice::Pages(inode) => notifier.inval_inode(ids.to_kernel(*inode), 0, 0),
            KernelNotice::Length(inode, length) => {
                let connection = self.connection.get().expect("it is set before the notifier");
                raise_length(connection.as_fd(), ids.to_kernel(*inode), *length)
            }
            KernelNotice::Evicted(key, inode) => {
                let result = expire_dentry(notifier, ids.to_kernel(key.directory), OsStr::from_bytes(&key.name));
                self.state.lock().pending_evictions -= 1;
                result.and_then(|()| notifier.inval_inode(ids.to_kernel(*inode), -1, 0))
            }
            KernelNotice::Unwatch(directory) => {
                // The directory may have been used again after its eviction.
                if !self.state.lock().directories.contains_key(directory) {
                    self.unwatch(*directory);
                }
                Ok(())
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
