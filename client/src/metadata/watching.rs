//! Tracks watches and their pending notifications, for callers that cache metadata.
//!
//! 1. A change made after [`Watcher::watch`](crate::Watcher::watch) returns is reported, individually or as
//!    [`Event::Everything`].
//! 2. After a lost stream, all watches are registered again, and then [`Event::Everything`] is reported.
//! 3. Pending events are bounded: beyond the limit they collapse into [`Event::Everything`].
//! 4. Changes that this client makes under its current session are not reported.
//!
//! A reply can be older than an event that arrives before it. A cache must therefore discard a reply if it has consumed
//! an event for that inode while the query was in flight.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use nonpoison::{Mutex, MutexGuard};
use proto::v1;
use proto::v1::change::What;
use tokio::sync::Notify;
use types::InodeId;

use super::locked_files::LockedFiles;
use super::open_blocks::OpenBlockRegistry;

/// The maximum number of inodes, names and children with pending changes for one watcher.
const MAX_PENDING: usize = 4096;
/// The limits of the time between two probes of the leader, in milliseconds. The upper one suffices for 60,000 mounts.
const MIN_PROBE_INTERVAL_MS: u32 = 1000;
const MAX_PROBE_INTERVAL_MS: u32 = 60_000;

/// A notification of changes that other clients made to watched inodes.
///
/// The reply to a query can be older than an event that is received before it. A cache must therefore discard a reply
/// if an event for its inode was received while the query was in flight.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// One watched inode has changed.
    Changed(Changed),
    /// Any watched inode may have changed, because there were too many changes to list or some were missed.
    Everything,
}

/// The changes to one watched inode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Changed {
    /// The inode that changed.
    pub inode: InodeId,
    /// The names in a directory that were added, removed or now refer to another inode, in byte order.
    pub names: Vec<Vec<u8>>,
    /// Whether the attributes changed.
    pub attributes: bool,
    /// Whether the content of a file changed, in which case `attributes` is also set.
    pub content: bool,
    /// The changed non-directory inodes that have, or just had, a name in this directory, ordered by inode.
    ///
    /// A watch on a directory covers all such inodes that have at most [`types::WATCHED_NAMES`] names.
    pub children: Vec<ChangedChild>,
}

/// A change to a non-directory inode in a watched directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChangedChild {
    /// The inode that changed.
    pub inode: InodeId,
    /// Whether its content changed, and not only its attributes.
    pub content: bool,
}

/// The watches of a client and their pending events. The connection task adds the events.
#[derive(Debug, Default)]
pub(crate) struct ClientWatches {
    state: Mutex<WatchTable>,
    /// The delegations that the leader has recalled.
    pub(crate) recalled: LeaderRequests,
    pub(crate) open_blocks: OpenBlockRegistry,
    pub(crate) locked_files: LockedFiles,
    /// The watches that keep a directory from being delegated to another client.
    pub(crate) wanted: LeaderRequests,
    /// The interval that the leader has last asked for.
    probe_interval_ms: AtomicU32,
}

/// A bounded set of directories for which the leader has sent a request. Excess requests are dropped, because the
/// leader repeats them.
#[derive(Debug, Default)]
pub(crate) struct LeaderRequests {
    directories: Mutex<BTreeSet<InodeId>>,
    added: Notify,
}

impl LeaderRequests {
    fn directories(&self) -> MutexGuard<'_, BTreeSet<InodeId>> {
        self.directories.lock()
    }

    fn add(&self, inodes: Vec<u64>) {
        let mut directories = self.directories();
        for directory in inodes.into_iter().take(MAX_PENDING - directories.len()) {
            directories.insert(InodeId::new(directory));
            self.added.notify_one();
        }
    }

    pub(crate) async fn next(&self) -> InodeId {
        loop {
            if let Some(directory) = self.directories().pop_first() {
                return directory;
            }
            self.added.notified().await;
        }
    }
}

#[derive(Debug, Default)]
struct WatchTable {
    /// The number of streams opened so far, which identifies the current one.
    stream_count: u64,
    /// The id of the next watcher.
    next: u64,
    watchers: BTreeMap<u64, WatchedInodes>,
    by_inode: HashMap<InodeId, BTreeSet<u64>>,
    /// The principal of each watch that is not for the client's own user.
    principals: HashMap<InodeId, v1::Principal>,
}

#[derive(Debug)]
struct WatchedInodes {
    /// The stream on which all inodes are watched.
    stream: u64,
    inodes: BTreeSet<InodeId>,
    pending: BTreeMap<InodeId, PendingInodeChanges>,
    /// The number of inodes, names and children in `pending`.
    size: usize,
    everything: bool,
    wake: Arc<Notify>,
}

#[derive(Debug, Default)]
struct PendingInodeChanges {
    names: BTreeSet<Vec<u8>>,
    attributes: bool,
    content: bool,
    /// The changed children, each with whether its content changed.
    children: BTreeMap<InodeId, bool>,
}

impl PendingInodeChanges {
    fn size(&self) -> usize {
        1 + self.names.len() + self.children.len()
    }

    fn into_event(self, inode: InodeId) -> Event {
        let Self { names, attributes, content, children } = self;
        let children = children.into_iter().map(|(inode, content)| ChangedChild { inode, content });
        Event::Changed(Changed {
            inode,
            names: names.into_iter().collect(),
            attributes: attributes || content,
            content,
            children: children.collect(),
        })
    }
}

/// The result of polling a watcher for an event.
pub(crate) enum WatcherPoll {
    Event(Event),
    /// These inodes must first be watched on the new stream.
    NewStream {
        stream: u64,
        inodes: Vec<InodeId>,
    },
    Nothing,
}

impl ClientWatches {
    pub(crate) fn set_probe_interval(&self, milliseconds: u32) {
        self.probe_interval_ms.store(milliseconds, Ordering::Relaxed);
    }

    pub(crate) fn probe_interval(&self) -> Duration {
        let milliseconds = self.probe_interval_ms.load(Ordering::Relaxed);
        Duration::from_millis(milliseconds.clamp(MIN_PROBE_INTERVAL_MS, MAX_PROBE_INTERVAL_MS).into())
    }

    /// Returns the user on whose behalf `inode` is watched, unless that is the client's own user.
    pub(crate) fn principal(&self, inode: InodeId) -> Option<v1::Principal> {
        self.state().principals.get(&inode).cloned()
    }

    /// Sets the principal on whose behalf an inode is watched.
    pub(crate) fn set_principal(&self, inode: InodeId, principal: v1::Principal) {
        self.state().principals.insert(inode, principal);
    }

    fn state(&self) -> MutexGuard<'_, WatchTable> {
        self.state.lock()
    }

    /// Adds a watcher and returns its id.
    pub(crate) fn register(&self, wake: Arc<Notify>) -> u64 {
        let mut state = self.state();
        let id = state.next;
        let stream = state.stream_count;
        state.next += 1;
        let inodes = BTreeSet::new();
        let pending = BTreeMap::new();
        state.watchers.insert(id, WatchedInodes { stream, inodes, pending, size: 0, everything: false, wake });
        id
    }

    /// Removes a watcher, and returns the inodes that no other watcher has.
    pub(crate) fn unregister(&self, watcher: u64) -> Vec<InodeId> {
        let mut state = self.state();
        let Some(entry) = state.watchers.remove(&watcher) else { return Vec::new() };
        entry.inodes.into_iter().filter(|inode| state.forget(watcher, *inode)).collect()
    }

    pub(crate) fn add(&self, watcher: u64, inode: InodeId) {
        let mut state = self.state();
        state.by_inode.entry(inode).or_default().insert(watcher);
        state.watchers.get_mut(&watcher).expect("a watcher is registered until it is dropped").inodes.insert(inode);
    }

    /// Removes a watch, and returns whether it was the last one on the inode.
    pub(crate) fn remove(&self, watcher: u64, inode: InodeId) -> bool {
        let mut state = self.state();
        let entry = state.watchers.get_mut(&watcher).expect("a watcher is registered until it is dropped");
        if let Some(pending) = entry.pending.remove(&inode) {
            entry.size -= pending.size();
        }
        entry.inodes.remove(&inode) && state.forget(watcher, inode)
    }

    pub(crate) fn is_watched(&self, inode: InodeId) -> bool {
        self.state().by_inode.contains_key(&inode)
    }

    /// Reports [`Event::Everything`] to the watchers of an inode whose changes may have been missed.
    pub(crate) fn invalidate(&self, inode: InodeId) {
        self.state().for_each_watcher(inode, WatchedInodes::invalidate);
    }

    pub(crate) fn mark_restored(&self, watcher: u64, stream: u64) {
        let mut state = self.state();
        let entry = state.watchers.get_mut(&watcher).expect("a watcher is registered until it is dropped");
        entry.stream = stream;
        entry.invalidate();
    }

    pub(crate) fn next(&self, watcher: u64) -> WatcherPoll {
        let mut state = self.state();
        let stream_count = state.stream_count;
        let entry = state.watchers.get_mut(&watcher).expect("a watcher is registered until it is dropped");
        if entry.stream != stream_count {
            return WatcherPoll::NewStream { stream: stream_count, inodes: entry.inodes.iter().copied().collect() };
        }
        if std::mem::take(&mut entry.everything) {
            return WatcherPoll::Event(Event::Everything);
        }
        let Some((inode, pending)) = entry.pending.pop_first() else { return WatcherPoll::Nothing };
        entry.size -= pending.size();
        WatcherPoll::Event(pending.into_event(inode))
    }

    /// Removes and returns all pending events. Until the watches are restored on a new stream, anything may have changed.
    pub(crate) fn take_events(&self, watcher: u64) -> Vec<Event> {
        let mut state = self.state();
        let stream_count = state.stream_count;
        let entry = state.watchers.get_mut(&watcher).expect("a watcher is registered until it is dropped");
        let pending = std::mem::take(&mut entry.pending);
        entry.size = 0;
        if std::mem::take(&mut entry.everything) || entry.stream != stream_count {
            return vec![Event::Everything];
        }
        pending.into_iter().map(|(inode, changes)| changes.into_event(inode)).collect()
    }

    /// Records a new stream, which has no watches yet, and wakes all watchers.
    pub(crate) fn stream_began(&self) {
        // A recall may have been lost with the previous stream.
        self.locked_files.recall_all();
        let mut state = self.state();
        state.stream_count += 1;
        state.watchers.values().for_each(|entry| entry.wake.notify_one());
    }

    /// Reports [`Event::Everything`] to all watchers, after the loss of the stream or of deferred changes.
    pub(crate) fn invalidate_all(&self) {
        self.state().watchers.values_mut().for_each(WatchedInodes::invalidate);
    }

    /// Handles a message of the leader about changes and recalls.
    pub(crate) fn handle_changes(&self, mut changes: v1::Changes) {
        changes.recalled.retain(|inode| {
            let has_open_block = self.open_blocks.recall(InodeId::new(*inode));
            let has_locks = self.locked_files.recall(InodeId::new(*inode));
            !has_open_block && !has_locks
        });
        self.recalled.add(changes.recalled);
        self.wanted.add(changes.wanted);
        let mut state = self.state();
        if changes.everything {
            state.watchers.values_mut().for_each(WatchedInodes::invalidate);
        }
        for v1::Change { inode, what } in changes.changes {
            let inode = InodeId::new(inode);
            state.for_each_watcher(inode, |entry| entry.add(inode, what.as_ref()));
        }
    }
}

impl WatchTable {
    /// Removes a watcher from the index of an inode, and returns whether it was the last one.
    fn forget(&mut self, watcher: u64, inode: InodeId) -> bool {
        let Some(watchers) = self.by_inode.get_mut(&inode) else { return false };
        watchers.remove(&watcher);
        let was_last = watchers.is_empty();
        if was_last {
            self.by_inode.remove(&inode);
            self.principals.remove(&inode);
        }
        was_last
    }

    fn for_each_watcher(&mut self, inode: InodeId, mut action: impl FnMut(&mut WatchedInodes)) {
        for watcher in self.by_inode.get(&inode).into_iter().flatten() {
            action(self.watchers.get_mut(watcher).expect("an indexed watcher is registered"));
        }
    }
}

impl WatchedInodes {
    fn invalidate(&mut self) {
        self.pending.clear();
        self.size = 0;
        self.everything = true;
        self.wake.notify_one();
    }

    fn add(&mut self, inode: InodeId, change: Option<&What>) {
        if self.everything {
            return;
        }
        let is_new = !self.pending.contains_key(&inode);
        let pending = self.pending.entry(inode).or_default();
        self.size += usize::from(is_new);
        match change {
            Some(What::Name(name)) => self.size += usize::from(pending.names.insert(name.clone())),
            Some(What::Attributes(_)) => pending.attributes = true,
            Some(What::Content(_)) => pending.content = true,
            Some(What::Child(v1::ChangedChild { inode, content })) => {
                let previous_count = pending.children.len();
                *pending.children.entry(InodeId::new(*inode)).or_default() |= content;
                self.size += pending.children.len() - previous_count;
            }
            // An unknown kind of change, from a newer leader, may affect anything.
            None => return self.invalidate(),
        }
        if self.size > MAX_PENDING {
            return self.invalidate();
        }
        self.wake.notify_one();
    }
}

#[cfg(test)]
mod tests;
