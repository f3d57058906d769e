//! Tracks the handles whose locks are about to be released.
//!
//! close(2) waits for a flush, but not for the release that follows if it closed the last descriptor. The flush does not
//! show whether one follows.

use std::collections::HashMap;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use types::InodeId;

/// The time after a flush within which a release is expected.
const RELEASE_DELAY: Duration = Duration::from_millis(250);

#[derive(Debug, Clone, Copy)]
enum ClosePhase {
    /// A descriptor was closed. Without a release by this time, it was not the last one.
    Flushed(Instant),
    Releasing,
}

/// The handles with locks of which a descriptor was closed, with their files.
#[derive(Debug, Default)]
pub(super) struct ClosingHandles(watch::Sender<HashMap<u64, (InodeId, ClosePhase)>>);

impl ClosingHandles {
    pub(super) fn record_flush(&self, inode: InodeId, handle: u64) {
        let phase = ClosePhase::Flushed(Instant::now() + RELEASE_DELAY);
        self.0.send_modify(|handles| _ = handles.insert(handle, (inode, phase)));
    }

    pub(super) fn begin_release(&self, handle: u64) {
        self.0.send_if_modified(|handles| {
            handles.get_mut(&handle).map(|entry| entry.1 = ClosePhase::Releasing).is_some()
        });
    }

    pub(super) fn end_release(&self, handle: u64) {
        self.0.send_if_modified(|handles| handles.remove(&handle).is_some());
    }

    /// Returns the handles of a file that are being released, or may soon be.
    pub(super) fn of_file(&self, inode: InodeId) -> Vec<u64> {
        let now = Instant::now();
        let has_expired = |phase: ClosePhase| matches!(phase, ClosePhase::Flushed(deadline) if deadline <= now);
        let handles = self.0.borrow();
        let closing = handles.iter().filter(|(_, (file, phase))| *file == inode && !has_expired(*phase));
        closing.map(|(handle, _)| *handle).collect()
    }

    /// Waits until a handle has released its locks, or has turned out to stay open.
    pub(super) async fn wait(&self, handle: u64) {
        let mut changes = self.0.subscribe();
        let entry = changes.borrow().get(&handle).copied();
        if let Some((_, ClosePhase::Flushed(deadline))) = entry {
            drop(timeout_at(deadline, changes.wait_for(|handles| !handles.contains_key(&handle))).await);
        }
        drop(changes.wait_for(|handles| !matches!(handles.get(&handle), Some((_, ClosePhase::Releasing)))).await);
    }
}
