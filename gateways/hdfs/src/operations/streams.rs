//! Allows one stream for each file in this gateway. All streams share a session, so the cluster cannot keep them apart.

use std::collections::HashMap;
use std::sync::Arc;

use client::InodeId;
use nonpoison::{Mutex, MutexGuard};
use tokio::sync::{Notify, OwnedMutexGuard};
use tokio_util::sync::CancellationToken;

#[derive(Debug, Default)]
pub(crate) struct OpenStreams(Mutex<HashMap<InodeId, NewestStream>>);

#[derive(Debug, Default)]
struct NewestStream {
    /// The number of the grant under which it writes.
    grant: Option<u64>,
    lock: Arc<tokio::sync::Mutex<()>>,
    replaced: CancellationToken,
    commit_requested: Arc<Notify>,
}

/// The right to write a file, until it is dropped.
#[derive(Debug)]
pub(crate) struct StreamTurn<'a> {
    streams: &'a OpenStreams,
    inode: InodeId,
    guard: Option<OwnedMutexGuard<()>>,
    /// Cancelled when a newer stream waits.
    pub(crate) replaced: CancellationToken,
    /// Notified when a client waits for the commit of the flushed length.
    pub(crate) commit_requested: Arc<Notify>,
}

impl OpenStreams {
    fn entries(&self) -> MutexGuard<'_, HashMap<InodeId, NewestStream>> {
        self.0.lock()
    }

    /// Returns whether this gateway has a stream of a file.
    pub(crate) fn has(&self, inode: InodeId) -> bool {
        self.entries().contains_key(&inode)
    }

    /// Returns whether this gateway has a stream of a file under this grant of its lease.
    pub(crate) fn has_grant(&self, inode: InodeId, grant: u64) -> bool {
        self.entries().get(&inode).is_some_and(|newest| newest.grant == Some(grant))
    }

    /// Cancels the current stream of a file, and waits for it to end.
    pub(crate) async fn take_over(&self, inode: InodeId, grant: Option<u64>) -> StreamTurn<'_> {
        let replaced = CancellationToken::new();
        let commit_requested = Arc::default();
        let mut turn = StreamTurn { streams: self, inode, guard: None, replaced, commit_requested };
        let lock = {
            let mut entries = self.entries();
            let newest = entries.entry(inode).or_default();
            std::mem::replace(&mut newest.replaced, turn.replaced.clone()).cancel();
            newest.grant = grant;
            newest.commit_requested = turn.commit_requested.clone();
            newest.lock.clone()
        };
        turn.guard = Some(lock.lock_owned().await);
        turn
    }

    /// Asks the stream of a file, if this gateway has it, to commit its length now.
    pub(crate) fn request_commit(&self, inode: InodeId) {
        if let Some(newest) = self.entries().get(&inode) {
            newest.commit_requested.notify_one();
        }
    }
}

impl Drop for StreamTurn<'_> {
    fn drop(&mut self) {
        let mut entries = self.streams.entries();
        self.guard = None;
        if entries.get(&self.inode).is_some_and(|newest| Arc::strong_count(&newest.lock) == 1) {
            entries.remove(&self.inode);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn new_stream_waits_for_replaced_stream() {
        let streams = OpenStreams::default();
        let inode = InodeId::new(7);
        let first = streams.take_over(inode, None).await;
        let mut second = Box::pin(streams.take_over(inode, None));
        assert!((&mut second).now_or_never().is_none() && first.replaced.is_cancelled());
        drop(first);
        assert!(!second.await.replaced.is_cancelled());
        assert!(streams.entries().is_empty());
    }
}
