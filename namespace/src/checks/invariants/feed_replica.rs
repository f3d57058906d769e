//! A consumer that replays a change feed onto a listing, and compares the result with a new listing.

use std::collections::BTreeMap;

use types::feed::{EventKind, FeedStart};
use types::{ByteSize, InodeId, Timestamp};

use crate::model::feed::EventSubject;
use crate::model::{Attributes, InodeKind, PathRef, Principal, QueryError, View};
use crate::queries::events::{VisibleEvent, read_events};
use crate::queries::{self, MAX_PAGE};
use crate::rules::access::AccessContext;
use crate::rules::events::open_files;

/// The entries below a directory, by the names of their paths.
type ReplicaTree = BTreeMap<Vec<Vec<u8>>, ReplicaEntry>;

#[derive(Debug, Clone, PartialEq, Eq)]
struct ReplicaEntry {
    inode: InodeId,
    kind: InodeKind,
    rights: [u32; 3],
    /// The length and the modification time of a closed file.
    content: Option<(ByteSize, Timestamp)>,
}

impl From<&Attributes> for ReplicaEntry {
    fn from(&Attributes { inode, kind, mode, uid, gid, length, mtime, writing, .. }: &Attributes) -> Self {
        let content = (kind == InodeKind::File && !writing).then_some((length, mtime));
        Self { inode, kind, rights: [mode, uid, gid], content }
    }
}

impl From<&EventSubject> for ReplicaEntry {
    fn from(&EventSubject { inode, kind, mode, uid, gid, length, mtime, is_writing, .. }: &EventSubject) -> Self {
        let content = (kind == InodeKind::File && !is_writing).then_some((length, mtime));
        Self { inode, kind, rights: [mode, uid, gid], content }
    }
}

/// The tree that one user knows from a listing and the events since.
#[derive(Debug, Clone)]
pub struct FeedReplica {
    place: PathRef,
    principal: Option<Principal>,
    position: FeedStart,
    tree: ReplicaTree,
}

impl FeedReplica {
    /// Lists a directory in `view`, which must show the state at `position`.
    pub fn new(view: &dyn View, place: PathRef, principal: Option<Principal>, position: FeedStart) -> Self {
        let mut replica = Self { place, principal, position, tree: ReplicaTree::new() };
        replica.tree = replica.list(view, &[]);
        replica
    }

    /// Replays the new events, and returns their number. It must follow each command, because it lists moved trees in `view`.
    ///
    /// Panics if an event does not fit the tree, or names an entry in a directory that the user does not know.
    pub fn follow(&mut self, view: &dyn View) -> Result<usize, QueryError> {
        let mut count = 0;
        loop {
            let caller = AccessContext::of_query(view, self.principal.as_ref())?;
            let page = read_events(view, caller, &self.place, &self.position)?;
            page.events.iter().for_each(|event| self.replay(view, event));
            count += page.events.len();
            self.position = FeedStart::Cursor(page.cursor);
            if page.cursor.next == page.end {
                return Ok(count);
            }
        }
    }

    /// Asserts that the replica has exactly the entries that its user can list.
    pub fn check(&self, view: &dyn View) {
        let [replayed, listed] = [self.tree.clone(), self.list(view, &[])].map(|mut tree| {
            // The content of an open file is known only with its last event.
            let is_open =
                |entry: &&mut ReplicaEntry| open_files::is_marked(view, entry.inode).expect("a readable state");
            tree.values_mut().filter(is_open).for_each(|entry| entry.content = None);
            tree
        });
        assert_eq!(replayed, listed, "the replay of {:?} by {:?} differs", self.place, self.principal);
    }

    fn replay(&mut self, view: &dyn View, event: &VisibleEvent) {
        let path = names(&event.path);
        let is_modification = matches!(event.kind, EventKind::Written | EventKind::Attributes);
        if let Some((_, parent)) = path.split_last() {
            assert!(parent.is_empty() || self.tree.contains_key(parent), "the parent is unknown: {event:?}");
            let must_exist = is_modification || event.kind == EventKind::Removed || event.replaces;
            assert_eq!(self.tree.contains_key(&path), must_exist, "{event:?}");
        }
        let moved = event.old_path.as_ref().map(|old_path| self.take(&names(old_path)));
        assert!(moved.as_ref().is_none_or(|moved| !moved.is_empty()), "the source is unknown: {event:?}");
        // New permissions of a directory change what an ordinary user sees in it.
        let needs_listing =
            event.subject.is_tree && (event.kind == EventKind::Created || is_modification && self.principal.is_some());
        if !is_modification || needs_listing {
            self.take(&path);
        }
        self.tree.extend(moved.into_iter().flatten().map(|(rest, entry)| ([&path[..], &rest].concat(), entry)));
        if needs_listing {
            self.tree.extend(self.list(view, &path));
        }
        if event.kind != EventKind::Removed && !path.is_empty() {
            self.tree.insert(path, (&event.subject).into());
        }
    }

    /// Removes an entry and its descendants, and returns them relative to it.
    fn take(&mut self, top: &[Vec<u8>]) -> ReplicaTree {
        let paths = self.tree.range(top.to_vec()..).map(|(path, _)| path.clone());
        let paths: Vec<_> = paths.take_while(|path| path.starts_with(top)).collect();
        paths.into_iter().filter_map(|path| Some((path[top.len()..].to_vec(), self.tree.remove(&path)?))).collect()
    }

    /// Returns the entries that the user finds by listing recursively from `top`.
    fn list(&self, view: &dyn View, top: &[Vec<u8>]) -> ReplicaTree {
        let caller = AccessContext::of_query(view, self.principal.as_ref()).expect("a readable state");
        let place = PathRef { base: self.place.base, path: [self.place.path.clone(), top.join(&b'/')].join(&b'/') };
        let mut tree = ReplicaTree::new();
        let mut pending = vec![(place, top.to_vec(), Vec::new())];
        while let Some((place, parent, after)) = pending.pop() {
            let Ok(page) = queries::list(view, caller, &place, &after, MAX_PAGE) else { continue };
            for (name, attributes) in &page.entries {
                let path = [&parent[..], std::slice::from_ref(name)].concat();
                if attributes.kind == InodeKind::Directory {
                    pending.push((PathRef { base: attributes.inode, path: Vec::new() }, path.clone(), Vec::new()));
                }
                tree.insert(path, attributes.into());
            }
            pending.extend(page.entries.last().filter(|_| page.more).map(|(name, _)| (place, parent, name.clone())));
        }
        tree
    }
}

fn names(path: &[u8]) -> Vec<Vec<u8>> {
    path.split(|byte| *byte == b'/').filter(|name| !name.is_empty()).map(<[u8]>::to_vec).collect()
}
