//! Being told of changes that others make. For those who cache what they read.
//!
//! 1. A change that is made after [`Watcher::watch`](crate::Watcher::watch) has answered is told, or [`Event::Everything`] is.
//! 2. After a lost stream, all that was watched is watched again, and then [`Event::Everything`] is told.
//! 3. What waits to be taken is bounded: past that it becomes [`Event::Everything`].
//! 4. What this client itself changes, under its present session, is not told.
//!
//! An answer can be older than a change that is told before it arrives. Whoever keeps answers keeps none that was asked for
//! before the last event of its inode was taken and arrived after it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use nonpoison::{Mutex, MutexGuard};
use proto::v1;
use proto::v1::change::What;
use tokio::sync::Notify;
use types::InodeId;

use super::journals::JournalRegistry;

/// Inodes with changes, and names and children in them, that wait to be taken by one watcher.
const PENDING: usize = 4096;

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

/// What the watchers of a client watch, and what they have not taken yet. The connection tells it.
#[derive(Debug, Default)]
pub(crate) struct Watching {
    state: Mutex<State>,
    /// Delegations to return.
    pub(crate) recalled: LeaderRequests,
    pub(crate) journals: JournalRegistry,
    /// Watches that keep a directory from being delegated to another client.
    pub(crate) wanted: LeaderRequests,
}

/// Directories that the leader has named. It repeats a request as long as it matters, so those beyond the bound are dropped.
#[derive(Debug, Default)]
pub(crate) struct LeaderRequests {
    directories: Mutex<BTreeSet<InodeId>>,
    added: Notify,
}

impl LeaderRequests {
    fn directories(&self) -> MutexGuard<'_, BTreeSet<InodeId>> {
        self.directories.lock()
    }

    fn add(&self, named: Vec<u64>) {
        let mut directories = self.directories();
        for directory in named.into_iter().take(PENDING - directories.len()) {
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
struct State {
    /// How many there have been.
    streams: u64,
    /// The number of the next watcher.
    next: u64,
    watchers: BTreeMap<u64, WatchedInodes>,
    by_inode: HashMap<InodeId, BTreeSet<u64>>,
    /// On whose behalf inodes are watched, where that is not the client's own user.
    principals: HashMap<InodeId, v1::Principal>,
}

#[derive(Debug)]
struct WatchedInodes {
    /// The stream on which all inodes are watched.
    stream: u64,
    inodes: BTreeSet<InodeId>,
    pending: BTreeMap<InodeId, Pending>,
    /// Inodes, names and children in `pending`.
    size: usize,
    everything: bool,
    wake: Arc<Notify>,
}

#[derive(Debug, Default)]
struct Pending {
    names: BTreeSet<Vec<u8>>,
    attributes: bool,
    content: bool,
    /// And whether their content changed.
    children: BTreeMap<InodeId, bool>,
}

impl Pending {
    fn size(&self) -> usize {
        1 + self.names.len() + self.children.len()
    }
}

pub(crate) enum Next {
    Event(Event),
    /// All of this is to be watched on the new stream first.
    NewStream {
        stream: u64,
        inodes: Vec<InodeId>,
    },
    Nothing,
}

impl Watching {
    /// Returns the user on whose behalf `inode` is watched, unless that is the client's own user.
    pub(crate) fn principal(&self, inode: InodeId) -> Option<v1::Principal> {
        self.state().principals.get(&inode).cloned()
    }

    /// Has an inode watched on behalf of a user.
    pub(crate) fn set_principal(&self, inode: InodeId, principal: v1::Principal) {
        self.state().principals.insert(inode, principal);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(crate) fn began(&self, wake: Arc<Notify>) -> u64 {
        let mut state = self.state();
        let number = state.next;
        let stream = state.streams;
        state.next += 1;
        let inodes = BTreeSet::new();
        let pending = BTreeMap::new();
        state.watchers.insert(number, WatchedInodes { stream, inodes, pending, size: 0, everything: false, wake });
        number
    }

    /// What only this watcher watched.
    pub(crate) fn ended(&self, watcher: u64) -> Vec<InodeId> {
        let mut state = self.state();
        let Some(ended) = state.watchers.remove(&watcher) else { return Vec::new() };
        ended.inodes.into_iter().filter(|inode| state.forget(watcher, *inode)).collect()
    }

    pub(crate) fn add(&self, watcher: u64, inode: InodeId) {
        let mut state = self.state();
        state.by_inode.entry(inode).or_default().insert(watcher);
        state.watchers.get_mut(&watcher).expect("it is dropped last").inodes.insert(inode);
    }

    /// Whether nobody watches it any more.
    pub(crate) fn remove(&self, watcher: u64, inode: InodeId) -> bool {
        let mut state = self.state();
        let wanted = state.watchers.get_mut(&watcher).expect("it is dropped last");
        if let Some(pending) = wanted.pending.remove(&inode) {
            wanted.size -= pending.size();
        }
        wanted.inodes.remove(&inode) && state.forget(watcher, inode)
    }

    pub(crate) fn wants(&self, inode: InodeId) -> bool {
        self.state().by_inode.contains_key(&inode)
    }

    /// Something about it may have been missed.
    pub(crate) fn doubt(&self, inode: InodeId) {
        self.state().each(inode, WatchedInodes::doubt);
    }

    pub(crate) fn watched_again(&self, watcher: u64, stream: u64) {
        let mut state = self.state();
        let wanted = state.watchers.get_mut(&watcher).expect("it is dropped last");
        wanted.stream = stream;
        wanted.doubt();
    }

    pub(crate) fn next(&self, watcher: u64) -> Next {
        let mut state = self.state();
        let streams = state.streams;
        let wanted = state.watchers.get_mut(&watcher).expect("it is dropped last");
        if wanted.stream != streams {
            return Next::NewStream { stream: streams, inodes: wanted.inodes.iter().copied().collect() };
        }
        if std::mem::take(&mut wanted.everything) {
            return Next::Event(Event::Everything);
        }
        let Some((inode, pending)) = wanted.pending.pop_first() else { return Next::Nothing };
        wanted.size -= pending.size();
        let Pending { names, attributes, content, children } = pending;
        let children = children.into_iter().map(|(inode, content)| ChangedChild { inode, content });
        Next::Event(Event::Changed(Changed {
            inode,
            names: names.into_iter().collect(),
            attributes: attributes || content,
            content,
            children: children.collect(),
        }))
    }

    /// There is a new stream, on which nothing is watched yet.
    pub(crate) fn stream_began(&self) {
        let mut state = self.state();
        state.streams += 1;
        state.watchers.values().for_each(|wanted| wanted.wake.notify_one());
    }

    /// Anything may have changed: the stream is lost, or deferred changes are.
    pub(crate) fn doubt_all(&self) {
        self.state().watchers.values_mut().for_each(WatchedInodes::doubt);
    }

    /// Handles a message of the leader about changes and recalls.
    pub(crate) fn handle_changes(&self, mut changes: v1::Changes) {
        changes.recalled.retain(|inode| !self.journals.recall(InodeId::new(*inode)));
        self.recalled.add(changes.recalled);
        self.wanted.add(changes.wanted);
        let mut state = self.state();
        if changes.everything {
            state.watchers.values_mut().for_each(WatchedInodes::doubt);
        }
        for v1::Change { inode, what } in changes.changes {
            let inode = InodeId::new(inode);
            state.each(inode, |wanted| wanted.add(inode, what.as_ref()));
        }
    }
}

impl State {
    /// Whether nobody watches it any more.
    fn forget(&mut self, watcher: u64, inode: InodeId) -> bool {
        let Some(watchers) = self.by_inode.get_mut(&inode) else { return false };
        watchers.remove(&watcher);
        let nobody = watchers.is_empty();
        if nobody {
            self.by_inode.remove(&inode);
            self.principals.remove(&inode);
        }
        nobody
    }

    fn each(&mut self, inode: InodeId, mut act: impl FnMut(&mut WatchedInodes)) {
        for watcher in self.by_inode.get(&inode).into_iter().flatten() {
            act(self.watchers.get_mut(watcher).expect("it watches"));
        }
    }
}

impl WatchedInodes {
    fn doubt(&mut self) {
        self.pending.clear();
        self.size = 0;
        self.everything = true;
        self.wake.notify_one();
    }

    fn add(&mut self, inode: InodeId, what: Option<&What>) {
        if self.everything {
            return;
        }
        let is_new = !self.pending.contains_key(&inode);
        let pending = self.pending.entry(inode).or_default();
        self.size += usize::from(is_new);
        match what {
            Some(What::Name(name)) => self.size += usize::from(pending.names.insert(name.clone())),
            Some(What::Attributes(_)) => pending.attributes = true,
            Some(What::Content(_)) => pending.content = true,
            Some(What::Child(v1::ChangedChild { inode, content })) => {
                let known = pending.children.len();
                *pending.children.entry(InodeId::new(*inode)).or_default() |= content;
                self.size += pending.children.len() - known;
            }
            // Of a newer leader: it can be anything.
            None => return self.doubt(),
        }
        if self.size > PENDING {
            return self.doubt();
        }
        self.wake.notify_one();
    }
}

#[cfg(test)]
mod tests;
