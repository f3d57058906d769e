//! What the client knows of delegated directories, including the effects of its deferred changes.
//!
//! A delegation covers its directory, the directories that were created in it locally, and the other inodes whose names all lie in these.
//! Only covered inodes are cached. The user who got the delegation has all rights in all of its directories.

use std::collections::HashMap;
use std::sync::Arc;

use proto::v1;
use tokio::time::Instant;
use types::{InodeId, SessionId};

use super::directory::{Dentry, Directory, ENTRY_BYTES};
use super::footprint::{Target, Ticket, Touch};

/// The most extents that a deferred truncation removes, so that a whole batch is a bounded step for the namenodes.
const FEW_EXTENTS: usize = 16;

/// Why an operation cannot be local yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Miss {
    /// It is for a namenode to decide. That includes nearly all errors.
    Unsupported,
    Delegation(InodeId),
    /// The inode is not cached, and the operation does not name its directory.
    Location(InodeId),
    Attributes(Target),
    Content(InodeId),
    /// The queue is full.
    Room {
        oldest: u64,
    },
}

pub(super) const fn require(condition: bool) -> Result<(), Miss> {
    if condition { Ok(()) } else { Err(Miss::Unsupported) }
}

#[derive(Debug)]
pub(super) struct Delegation {
    pub(super) session: SessionId,
    pub(super) principal: Arc<v1::Principal>,
    pub(super) grant: v1::Grant,
    /// Nothing is learned from queries that began before.
    pub(super) since: Ticket,
    /// It is not used from then on.
    pub(super) expires: Instant,
    /// What was added to the cache under it.
    pub(super) bytes: usize,
}

impl Delegation {
    /// Returns whether the cache may answer for a principal. `is_root` is set if the client may act as the superuser.
    pub(super) fn serves(&self, principal: &Arc<v1::Principal>, is_root: bool) -> bool {
        *principal == self.principal || principal.uid == 0 && is_root
    }

    /// Whether a target lies on the path to the directory.
    pub(super) fn lies_below(&self, target: &Target) -> bool {
        self.grant.path.iter().any(|entry| match target {
            Target::Inode(inode) => entry.base == inode.get(),
            Target::Name(directory, name) => entry.base == directory.get() && entry.path == *name,
        })
    }
}

#[derive(Debug)]
pub(super) struct Node {
    /// The delegated directory that covers it.
    pub(super) root: InodeId,
    /// None after a direct command.
    pub(super) attributes: Option<Box<v1::Attributes>>,
    pub(super) body: Body,
    /// The session has it open for sure.
    pub(super) is_open: bool,
    /// The number in the queue of its latest local change, or 0.
    pub(super) last_change: u64,
}

#[derive(Debug)]
pub(super) enum Body {
    Directory(Directory),
    Inline(Vec<u8>),
    /// A file in blocks. `is_short` is set if it is known to have at most [`FEW_EXTENTS`].
    Blocks {
        is_short: bool,
    },
    /// A file whose content is not known, or something without content.
    Unknown,
}

/// What has left the cache.
#[derive(Debug, Default)]
pub(super) struct Evictions {
    /// Queued changes may concern something that is not cached.
    pub(super) any: bool,
    pub(super) delegations: Vec<(InodeId, SessionId)>,
}

#[derive(Debug, Default)]
pub(super) struct Cache {
    pub(super) delegations: HashMap<InodeId, Delegation>,
    pub(super) nodes: HashMap<InodeId, Node>,
    /// Since they were last taken.
    pub(super) evictions: Evictions,
}

impl Cache {
    pub(super) fn directory(&self, inode: InodeId) -> Option<&Directory> {
        if let Body::Directory(directory) = &self.nodes.get(&inode)?.body { Some(directory) } else { None }
    }

    pub(super) fn directory_mut(&mut self, inode: InodeId) -> Option<&mut Directory> {
        if let Body::Directory(directory) = &mut self.nodes.get_mut(&inode)?.body { Some(directory) } else { None }
    }

    /// Returns the attributes of an inode that the delegation of `root` covers.
    pub(super) fn attributes(&self, root: InodeId, inode: InodeId) -> Result<&v1::Attributes, Miss> {
        let node = self.nodes.get(&inode).filter(|node| node.root == root).ok_or(Miss::Unsupported)?;
        node.attributes.as_deref().ok_or(Miss::Attributes(Target::Inode(inode)))
    }

    /// Returns what is at a target, if anything is.
    pub(super) fn lookup(&self, root: InodeId, target: &Target) -> Result<Option<&v1::Attributes>, Miss> {
        let dentry = match target {
            Target::Inode(inode) => Dentry::Inode(*inode),
            Target::Name(directory, name) => self.directory(*directory).ok_or(Miss::Unsupported)?.get(name),
        };
        match dentry {
            Dentry::Absent => Ok(None),
            Dentry::Inode(inode) => self.attributes(root, inode).map(Some),
            Dentry::Unknown => Err(Miss::Attributes(target.clone())),
        }
    }

    /// Returns the delegated directory that has a name.
    pub(super) fn root_at(&self, target: &Target) -> Option<InodeId> {
        let Target::Name(parent, name) = target else { return None };
        let is_named = |entry: &v1::Where| entry.base == parent.get() && entry.path == *name;
        self.delegations.iter().find(|(_, held)| held.grant.path.first().is_some_and(is_named)).map(|(root, _)| *root)
    }

    pub(super) fn insert(&mut self, root: InodeId, attributes: v1::Attributes, body: Body) {
        let inode = InodeId::new(attributes.inode);
        let attributes = Some(Box::new(attributes));
        self.nodes.insert(inode, Node { root, attributes, body, is_open: false, last_change: 0 });
    }

    pub(super) fn set_name(&mut self, inode: InodeId, name: &[u8], dentry: Dentry) {
        if self.directory_mut(inode).is_some_and(|directory| directory.set(name, dentry)) {
            self.charge(inode, ENTRY_BYTES);
        }
    }

    /// Counts memory for the delegation that covers an inode.
    pub(super) fn charge(&mut self, inode: InodeId, bytes: usize) {
        if let Some(delegation) = self.nodes.get(&inode).and_then(|node| self.delegations.get_mut(&node.root)) {
            delegation.bytes += bytes;
        }
    }

    /// Takes in what a namenode has at a target, unless the cache knows: then it may be newer.
    pub(super) fn learn(&mut self, target: &Target, found: Option<&v1::Attributes>) {
        let Some(node) = self.nodes.get_mut(&target.base()) else { return };
        let is_covered =
            |found: &v1::Attributes| found.kind() != v1::Kind::Directory && found.links == 1 && !found.writing;
        match (target, &node.body) {
            (Target::Inode(_), body) => {
                let found = found.filter(|found| matches!(body, Body::Directory(_)) || is_covered(found));
                node.attributes = node.attributes.take().or_else(|| found.cloned().map(Box::new));
            }
            (Target::Name(inode, name), Body::Directory(directory)) if directory.get(name) == Dentry::Unknown => {
                let root = node.root;
                let dentry = match found {
                    None => Dentry::Absent,
                    Some(found) if is_covered(found) && !self.nodes.contains_key(&InodeId::new(found.inode)) => {
                        self.insert(root, found.clone(), Body::Unknown);
                        Dentry::Inode(InodeId::new(found.inode))
                    }
                    Some(_) => Dentry::Unknown,
                };
                self.set_name(*inode, name, dentry);
            }
            (Target::Name(..), _) => {}
        }
    }

    /// Takes in the answer to an `Open` that began at `offset`.
    pub(super) fn learn_content(&mut self, inode: InodeId, offset: u64, opened: &v1::Opened) {
        if let Some(Node { attributes: Some(file), body: body @ Body::Unknown, .. }) = self.nodes.get_mut(&inode) {
            let is_short = offset == 0 && opened.known_to >= file.length && opened.blocks.len() <= FEW_EXTENTS;
            *body = opened.inline.clone().map_or(Body::Blocks { is_short }, Body::Inline);
            self.charge(inode, opened.inline.as_ref().map_or(0, Vec::len));
        }
    }

    pub(super) fn forget(&mut self, touch: &Touch) {
        match touch {
            Touch::Handles(inode) => drop(self.nodes.entry(*inode).and_modify(|node| node.is_open = false)),
            Touch::AccessTime(_) => {}
            Touch::Times(inode) => drop(self.nodes.entry(*inode).and_modify(|node| node.attributes = None)),
            Touch::Object(target) => {
                self.end_delegations(|delegation| delegation.lies_below(target));
                self.forget_object(target);
            }
            Touch::Delegation(directory) if self.delegations.contains_key(directory) => {
                self.evict(*directory, *directory)
            }
            Touch::Delegation(_) => {}
            Touch::Path(directory) => {
                self.evictions.any = true;
                self.end_delegations(|delegation| delegation.lies_below(&Target::Inode(*directory)));
            }
            Touch::Everything => self.end_delegations(|_| true),
        }
    }

    fn forget_object(&mut self, target: &Target) {
        let Some(node) = self.nodes.get_mut(&target.base()) else { return };
        node.attributes = None;
        let root = node.root;
        match (target, &mut node.body) {
            (Target::Inode(inode), Body::Directory(_)) => self.evict(root, *inode),
            (Target::Name(inode, name), Body::Directory(directory)) => {
                if let Dentry::Inode(named) = directory.get(name) {
                    self.evict(root, named);
                }
                self.evictions.any = true;
                self.set_name(*inode, name, Dentry::Unknown);
            }
            (_, body) => *body = Body::Unknown,
        }
    }

    pub(super) fn end_delegations(&mut self, ends: impl Fn(&Delegation) -> bool) {
        let ending: Vec<_> = self.delegations.iter().filter(|(_, held)| ends(held)).map(|(root, _)| *root).collect();
        ending.into_iter().for_each(|root| self.evict(root, root));
    }

    pub(super) fn bytes(&self) -> usize {
        self.delegations.values().map(|delegation| delegation.bytes).sum()
    }

    /// Evicts everything but directories.
    pub(super) fn trim(&mut self, now: Ticket) {
        self.evictions.any = true;
        self.nodes.retain(|_, node| matches!(node.body, Body::Directory(_)));
        self.delegations.values_mut().for_each(|delegation| (delegation.bytes, delegation.since) = (0, now));
        let kept = self.nodes.keys().copied().collect();
        for node in self.nodes.values_mut() {
            if let (Body::Directory(directory), Some(delegation)) =
                (&mut node.body, self.delegations.get_mut(&node.root))
            {
                delegation.bytes += directory.trim(&kept);
            }
        }
    }

    /// Takes an inode, and all below it, out of the delegation of `root`.
    fn evict(&mut self, root: InodeId, top: InodeId) {
        self.evictions.any = true;
        let mut left = vec![top];
        while let Some(inode) = left.pop() {
            if self.nodes.get(&inode).is_some_and(|node| node.root == root)
                && let Some(Node { body: Body::Directory(directory), .. }) = self.nodes.remove(&inode)
            {
                left.extend(directory.inodes());
            }
        }
        if top == root {
            self.evictions.delegations.extend(self.delegations.remove(&root).map(|ended| (root, ended.session)));
        }
        if self.nodes.is_empty() {
            self.nodes.shrink_to_fit();
        }
    }
}

/// Who does a local operation: the superuser, or the user who got the delegation.
#[derive(Debug, Clone, Copy)]
pub(super) struct Caller(pub(super) u32);

impl Caller {
    pub(super) const fn is_root(self) -> bool {
        self.0 == 0
    }

    /// Whether it is the superuser, or the owner with these bits of the mode. The namenodes decide all other cases.
    pub(super) const fn may(self, attributes: &v1::Attributes, bits: u32) -> bool {
        self.is_root() || self.0 == attributes.uid && attributes.mode & bits == bits
    }
}
