//! The leader's registry of the inodes that each stream watches. It is not replicated: after a change of leader or
//! stream, a client treats its whole cache as stale and registers its watches again.
//!
//! 1. A change is notified only once it is readable, and every change after the reply to `Watch` is notified.
//! 2. A client is not notified of its own changes.
//! 3. The backlog of a slow client is bounded. On overflow it is notified that everything may have changed.
//! 4. While there are no watches, the cost per command is one atomic load.
//! 5. A stream sends the notification of a change before the reply to any request that was decided after it.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use namespace::changes::InodeChange;
use nonpoison::{Mutex, MutexGuard};
use tokio::sync::Notify;
use types::{InodeId, SessionId};

/// The maximum number of inodes that one stream may watch.
pub(crate) const MAX_WATCHES_PER_STREAM: usize = 1 << 16;
/// The maximum number of changes queued for one stream.
const MAX_PENDING_CHANGES: usize = 4096;
/// The maximum number of changes in one event. They fit in a message even if all names have 255 bytes.
const MAX_CHANGES_PER_EVENT: usize = 1024;
/// The probes a second that all streams with watches may send together. At 0.12 ms each, they stay below a fifth of a core.
const MAX_PROBE_RATE: u32 = 1000;

/// A notification that a stream sends to its client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum WatchEvent {
    Changes(Vec<InodeChange>),
    /// The backlog overflowed, so any watched inode may have changed.
    Everything,
    /// Delegations to return, and watches that keep a directory from being delegated.
    Requests {
        recalled: BTreeSet<InodeId>,
        unwatch_requests: BTreeSet<InodeId>,
    },
}

#[derive(Debug, Default)]
struct StreamWatches {
    session: Option<SessionId>,
    inodes: BTreeSet<InodeId>,
    pending: BTreeSet<InodeChange>,
    overflowed: bool,
    recalled: BTreeSet<InodeId>,
    unwatch_requests: BTreeSet<InodeId>,
    wake: Arc<Notify>,
}

#[derive(Debug, Default)]
struct WatchRegistry {
    streams: HashMap<u64, StreamWatches>,
    by_inode: HashMap<InodeId, BTreeSet<u64>>,
}

#[derive(Debug, Default)]
pub(crate) struct Watches {
    registry: Mutex<WatchRegistry>,
    count: AtomicUsize,
    /// The number of streams with at least one watch.
    watching_streams: AtomicUsize,
}

impl Watches {
    fn registry(&self) -> MutexGuard<'_, WatchRegistry> {
        self.registry.lock()
    }

    /// Returns whether any inode is watched.
    pub(crate) fn has_watches(&self) -> bool {
        self.count.load(Ordering::SeqCst) > 0
    }

    /// Returns the shortest time between two probes of each stream with watches that keeps all within [`MAX_PROBE_RATE`].
    pub(crate) fn probe_interval(&self) -> Duration {
        Duration::from_secs(self.watching_streams.load(Ordering::Relaxed) as u64) / MAX_PROBE_RATE
    }

    pub(crate) fn is_watched(&self, inode: InodeId) -> bool {
        self.registry().by_inode.contains_key(&inode)
    }

    pub(crate) fn stream_opened(&self, stream: u64, wake: Arc<Notify>) {
        self.registry().streams.insert(stream, StreamWatches { wake, ..StreamWatches::default() });
    }

    pub(crate) fn adopt(&self, session: SessionId, stream: u64) {
        if let Some(stream) = self.registry().streams.get_mut(&stream) {
            stream.session = Some(session);
        }
    }

    pub(crate) fn stream_closed(&self, stream: u64) {
        let mut registry = self.registry();
        let Some(watches) = registry.streams.remove(&stream) else { return };
        self.watching_streams.fetch_sub(usize::from(!watches.inodes.is_empty()), Ordering::Relaxed);
        for inode in watches.inodes {
            self.remove_from_index(&mut registry, stream, inode);
        }
    }

    fn remove_from_index(&self, registry: &mut WatchRegistry, stream: u64, inode: InodeId) {
        if let Some(streams) = registry.by_inode.get_mut(&inode) {
            streams.remove(&stream);
            if streams.is_empty() {
                registry.by_inode.remove(&inode);
            }
        }
        self.count.fetch_sub(1, Ordering::SeqCst);
    }

    /// Adds a watch. Returns `false` if the stream has reached its limit.
    pub(crate) fn watch(&self, stream: u64, inode: InodeId) -> bool {
        let mut registry = self.registry();
        let Some(watches) = registry.streams.get_mut(&stream) else { return true };
        if watches.inodes.contains(&inode) {
            return true;
        }
        if watches.inodes.len() >= MAX_WATCHES_PER_STREAM {
            return false;
        }
        self.watching_streams.fetch_add(usize::from(watches.inodes.is_empty()), Ordering::Relaxed);
        watches.inodes.insert(inode);
        registry.by_inode.entry(inode).or_default().insert(stream);
        self.count.fetch_add(1, Ordering::SeqCst);
        true
    }

    pub(crate) fn unwatch(&self, stream: u64, inode: InodeId) {
        let mut registry = self.registry();
        let Some(watches) = registry.streams.get_mut(&stream) else { return };
        if watches.inodes.remove(&inode) {
            self.watching_streams.fetch_sub(usize::from(watches.inodes.is_empty()), Ordering::Relaxed);
            self.remove_from_index(&mut registry, stream, inode);
        }
    }

    /// Queues changes for their watchers, except the session `origin`. The changes must already be readable.
    pub(crate) fn changed(&self, origin: Option<SessionId>, changes: Vec<InodeChange>) {
        let mut registry = self.registry();
        let WatchRegistry { streams, by_inode } = &mut *registry;
        for change in changes {
            for stream_id in by_inode.get(&change.inode).into_iter().flatten() {
                let stream = streams.get_mut(stream_id).expect("a watch belongs to a stream");
                if origin.is_some() && stream.session == origin || stream.overflowed {
                    continue;
                }
                stream.pending.insert(change.clone());
                if stream.pending.len() > MAX_PENDING_CHANGES {
                    stream.pending.clear();
                    stream.overflowed = true;
                }
                stream.wake.notify_one();
            }
        }
    }

    /// Asks a session to return a delegation.
    pub(crate) fn recall(&self, session: SessionId, directory: InodeId) {
        for stream in self.registry().streams.values_mut().filter(|stream| stream.session == Some(session)) {
            stream.recalled.insert(directory);
            stream.wake.notify_one();
        }
    }

    /// Asks all but one session to end their watches of a directory. Returns whether there are any.
    pub(crate) fn request_unwatch(&self, directory: InodeId, except: SessionId) -> bool {
        let mut registry = self.registry();
        let WatchRegistry { streams, by_inode } = &mut *registry;
        let mut is_watched = false;
        for stream_id in by_inode.get(&directory).into_iter().flatten() {
            let stream = streams.get_mut(stream_id).expect("a watch belongs to a stream");
            if stream.session != Some(except) {
                is_watched = true;
                stream.unwatch_requests.insert(directory);
                stream.wake.notify_one();
            }
        }
        is_watched
    }

    /// Removes and returns the next event for a stream. Recalls come before changes.
    pub(crate) fn take(&self, stream: u64) -> Option<WatchEvent> {
        let mut registry = self.registry();
        let stream = registry.streams.get_mut(&stream)?;
        if !stream.recalled.is_empty() || !stream.unwatch_requests.is_empty() {
            let recalled = std::mem::take(&mut stream.recalled);
            let unwatch_requests = std::mem::take(&mut stream.unwatch_requests);
            return Some(WatchEvent::Requests { recalled, unwatch_requests });
        }
        if std::mem::take(&mut stream.overflowed) {
            return Some(WatchEvent::Everything);
        }
        let batch: Vec<_> = std::iter::from_fn(|| stream.pending.pop_first()).take(MAX_CHANGES_PER_EVENT).collect();
        (!batch.is_empty()).then_some(WatchEvent::Changes(batch))
    }
}

#[cfg(test)]
mod tests;
