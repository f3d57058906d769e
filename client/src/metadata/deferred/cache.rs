//! The cached state of delegated directories, including the effects of deferred changes.
//!
//! A delegation covers its directory, the directories that were created in it locally, and the other inodes whose names all lie in these.
//! Only covered inodes are cached. The user who got the delegation has all rights in all of its directories.

use std::collections::HashMap;
use std::sync::Arc;

use proto::v1;
use tokio::time::Instant;
use types::{InodeId, SessionId};

use super::directory::{CachedDirectory, Dentry, ENTRY_BYTES};
use super::footprint::{CacheTarget, CommandTicket, Touch};

/// The maximum number of extents that a deferred truncation removes. It bounds the namenodes' work for one batch.
const MAX_TRUNCATED_EXTENTS: usize = 16;

/// The reason why the cache cannot answer an operation yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum CacheMiss {
    /// A namenode must decide the operation. This includes nearly all errors.
    Unsupported,
    /// This directory is not delegated.
    Delegation(InodeId),
    /// The inode is not cached, and the operation does not name its directory.
    Location(InodeId),
    /// The attributes of this target are not cached.
    Attributes(CacheTarget),
    /// The content of this file is not cached.
    Content(InodeId),
    /// The queue is full.
    QueueFull { oldest: u64 },
}

pub(super) const fn require(condition: bool) -> Result<(), CacheMiss> {
    if condition { Ok(()) } else { Err(CacheMiss::Unsupported) }
}

/// A delegation that this client holds.
#[derive(Debug)]
pub(super) struct Delegation {
    pub(super) session: SessionId,
    pub(super) principal: Arc<v1::Principal>,
    pub(super) grant: v1::Grant,
    /// The ticket before which queries are too old to fill the cache.
    pub(super) since: CommandTicket,
    /// The time from which the delegation is no longer used.
    pub(super) expires: Instant,
    /// The approximate memory that is cached under the delegation, in bytes.
    pub(super) bytes: usize,
    /// The sequence number of the latest change under the delegation, or 0.
    pub(super) last_change: u64,
}

impl Delegation {
    /// Returns whether the cache may answer for a principal. `is_root` is set if the client may act as the superuser.
    pub(super) fn serves(&self, principal: &Arc<v1::Principal>, is_root: bool) -> bool {
        *principal == self.principal || principal.uid == 0 && is_root
    }

    /// Returns whether a file has the encryption key of new files. The grant implies nothing about the state of other keys.
    pub(super) fn covers_key_of(&self, file: &v1::Attributes) -> bool {
        file.encryption_key == self.grant.encryption_key && !file.has_customer_key
    }

    /// Returns whether a target lies on the path to the delegated directory.
    pub(super) fn has_ancestor(&self, target: &CacheTarget) -> bool {
        self.grant.path.iter().any(|entry| match target {
            CacheTarget::Inode(inode) => entry.base == inode.get(),
            CacheTarget::Name(directory, name) => entry.base == directory.get() && entry.path == *name,
        })
    }
}

#[derive(Debug)]
pub(super) struct CachedInode {
    /// The delegated directory that covers it.
    pub(super) root: InodeId,
    /// The attributes; `None` after a direct command has invalidated them.
    pub(super) attributes: Option<Box<v1::Attributes>>,
    pub(super) body: CachedContent,
    /// Whether the session is known to have the file open.
    pub(super) is_open: bool,
    /// The sequence number of the inode's latest local change, or 0.
    pub(super) last_change: u64,
}

#[derive(Debug)]
pub(super) enum CachedContent {
    Directory(CachedDirectory),
    Inline(Vec<u8>),
    /// A file in blocks. `is_short` is set if it is known to have at most [`MAX_TRUNCATED_EXTENTS`].
    Blocks {
        is_short: bool,
    },
    /// A file whose content is not cached, or an inode without content.
    Unknown,
}

/// The evictions that the queue has not handled yet.
#[derive(Debug, Default)]
pub(super) struct Evictions {
    /// Whether anything was evicted, so that queued changes may concern inodes that are not cached.
    pub(super) any: bool,
    pub(super) delegations: Vec<(InodeId, SessionId)>,
}

#[derive(Debug, Default)]
pub(super) struct DelegationCache {
    pub(super) delegations: HashMap<InodeId, Delegation>,
    pub(super) nodes: HashMap<InodeId, CachedInode>,
    /// The evictions since this field was last taken.
    pub(super) evictions: Evictions,
}

impl DelegationCache {
    pub(super) fn directory(&self, inode: InodeId) -> Option<&CachedDirectory> {
        if let CachedContent::Directory(directory) = &self.nodes.get(&inode)?.body { Some(directory) } else { None }
    }

    pub(super) fn directory_mut(&mut self, inode: InodeId) -> Option<&mut CachedDirectory> {
        if let CachedContent::Directory(directory) = &mut self.nodes.get_mut(&inode)?.body {
            Some(directory)
        } else {
            None
        }
    }

    /// Returns the attributes of an inode that the delegation of `root` covers.
    pub(super) fn attributes(&self, root: InodeId, inode: InodeId) -> Result<&v1::Attributes, CacheMiss> {
        let node = self.nodes.get(&inode).filter(|node| node.root == root).ok_or(CacheMiss::Unsupported)?;
        node.attributes.as_deref().ok_or(CacheMiss::Attributes(CacheTarget::Inode(inode)))
    }

    /// Returns the attributes at a target, or `None` if it is known not to exist.
    pub(super) fn lookup(&self, root: InodeId, target: &CacheTarget) -> Result<Option<&v1::Attributes>, CacheMiss> {
        let dentry = match target {
            CacheTarget::Inode(inode) => Dentry::Inode(*inode),
            CacheTarget::Name(directory, name) => self.directory(*directory).ok_or(CacheMiss::Unsupported)?.get(name),
        };
        match dentry {
            Dentry::Absent => Ok(None),
            Dentry::Inode(inode) => self.attributes(root, inode).map(Some),
            Dentry::Unknown => Err(CacheMiss::Attributes(target.clone())),
        }
    }

    /// Returns the delegated directory that `target` names, if any.
    pub(super) fn root_at(&self, target: &CacheTarget) -> Option<InodeId> {
        let CacheTarget::Name(parent, name) = target else { return None };
        let is_named = |entry: &v1::Where| entry.base == parent.get() && entry.path == *name;
        self.delegations
            .iter()
            .find(|(_, delegation)| delegation.grant.path.first().is_some_and(is_named))
            .map(|(root, _)| *root)
    }

    /// Returns the sequence number of the latest change that can affect a listing of `directory`: one under its own
    /// delegation, or under that of a subdirectory.
    pub(super) fn last_change_in(&self, directory: InodeId) -> u64 {
        let own_root = self.nodes.get(&directory).map(|node| node.root);
        let is_visible = |(root, delegation): &(&InodeId, &Delegation)| {
            Some(**root) == own_root || delegation.grant.path.first().is_some_and(|entry| entry.base == directory.get())
        };
        self.delegations.iter().filter(is_visible).map(|(_, delegation)| delegation.last_change).max().unwrap_or(0)
    }

    pub(super) fn insert(&mut self, root: InodeId, attributes: v1::Attributes, body: CachedContent) {
        let inode = InodeId::new(attributes.inode);
        let attributes = Some(Box::new(attributes));
        self.nodes.insert(inode, CachedInode { root, attributes, body, is_open: false, last_change: 0 });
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

    /// Caches a namenode's reply about a target. Cached state is kept, because it may be newer.
    pub(super) fn record_reply(&mut self, target: &CacheTarget, attributes: Option<&v1::Attributes>) {
        let Some(node) = self.nodes.get_mut(&target.base()) else { return };
        let is_covered = |attributes: &v1::Attributes| {
            attributes.kind() != v1::Kind::Directory && attributes.links == 1 && !attributes.writing
        };
        match (target, &node.body) {
            (CacheTarget::Inode(_), body) => {
                let attributes = attributes
                    .filter(|attributes| matches!(body, CachedContent::Directory(_)) || is_covered(attributes));
                node.attributes = node.attributes.take().or_else(|| attributes.cloned().map(Box::new));
            }
            (CacheTarget::Name(inode, name), CachedContent::Directory(directory))
                if directory.get(name) == Dentry::Unknown =>
            {
                let root = node.root;
                let dentry = match attributes {
                    None => Dentry::Absent,
                    Some(attributes)
                        if is_covered(attributes) && !self.nodes.contains_key(&InodeId::new(attributes.inode)) =>
                    {
                        self.insert(root, attributes.clone(), CachedContent::Unknown);
                        Dentry::Inode(InodeId::new(attributes.inode))
                    }
                    Some(_) => Dentry::Unknown,
                };
                self.set_name(*inode, name, dentry);
            }
            (CacheTarget::Name(..), _) => {}
        }
    }

    /// Caches the content from the reply to an `Open` at `offset`.
    pub(super) fn cache_content(&mut self, inode: InodeId, offset: u64, reply: &v1::Opened) {
        if let Some(CachedInode { attributes: Some(file), body: body @ CachedContent::Unknown, .. }) =
            self.nodes.get_mut(&inode)
        {
            let is_short = offset == 0 && reply.known_to >= file.length && reply.blocks.len() <= MAX_TRUNCATED_EXTENTS;
            *body = reply.inline.clone().map_or(CachedContent::Blocks { is_short }, CachedContent::Inline);
            self.charge(inode, reply.inline.as_ref().map_or(0, Vec::len));
        }
    }

    pub(super) fn forget(&mut self, touch: &Touch) {
        match touch {
            Touch::Handles(inode) => drop(self.nodes.entry(*inode).and_modify(|node| node.is_open = false)),
            Touch::AccessTime(_) => {}
            Touch::Times(inode) => drop(self.nodes.entry(*inode).and_modify(|node| node.attributes = None)),
            Touch::Object(target) => {
                self.end_delegations(|delegation| delegation.has_ancestor(target));
                self.forget_object(target);
            }
            Touch::Delegation(directory) if self.delegations.contains_key(directory) => {
                self.evict(*directory, *directory)
            }
            Touch::Delegation(_) => {}
            Touch::Path(directory) => {
                self.evictions.any = true;
                self.end_delegations(|delegation| delegation.has_ancestor(&CacheTarget::Inode(*directory)));
            }
            Touch::Everything => self.end_delegations(|_| true),
        }
    }

    fn forget_object(&mut self, target: &CacheTarget) {
        let Some(node) = self.nodes.get_mut(&target.base()) else { return };
        node.attributes = None;
        let root = node.root;
        match (target, &mut node.body) {
            (CacheTarget::Inode(inode), CachedContent::Directory(_)) => self.evict(root, *inode),
            (CacheTarget::Name(inode, name), CachedContent::Directory(directory)) => {
                if let Dentry::Inode(child) = directory.get(name) {
                    self.evict(root, child);
                }
                self.evictions.any = true;
                self.set_name(*inode, name, Dentry::Unknown);
            }
            (_, body) => *body = CachedContent::Unknown,
        }
    }

    pub(super) fn end_delegations(&mut self, should_end: impl Fn(&Delegation) -> bool) {
        let roots: Vec<_> =
            self.delegations.iter().filter(|(_, delegation)| should_end(delegation)).map(|(root, _)| *root).collect();
        roots.into_iter().for_each(|root| self.evict(root, root));
    }

    pub(super) fn bytes(&self) -> usize {
        self.delegations.values().map(|delegation| delegation.bytes).sum()
    }

    /// Evicts everything but directories.
    pub(super) fn trim(&mut self, ticket: CommandTicket) {
        self.evictions.any = true;
        self.nodes.retain(|_, node| matches!(node.body, CachedContent::Directory(_)));
        self.delegations.values_mut().for_each(|delegation| (delegation.bytes, delegation.since) = (0, ticket));
        let directories = self.nodes.keys().copied().collect();
        for node in self.nodes.values_mut() {
            if let (CachedContent::Directory(directory), Some(delegation)) =
                (&mut node.body, self.delegations.get_mut(&node.root))
            {
                delegation.bytes += directory.trim(&directories);
            }
        }
    }

    /// Evicts an inode and its descendants from the delegation of `root`.
    fn evict(&mut self, root: InodeId, subtree: InodeId) {
        self.evictions.any = true;
        let mut stack = vec![subtree];
        while let Some(inode) = stack.pop() {
            if self.nodes.get(&inode).is_some_and(|node| node.root == root)
                && let Some(CachedInode { body: CachedContent::Directory(directory), .. }) = self.nodes.remove(&inode)
            {
                stack.extend(directory.inodes());
            }
        }
        if subtree == root {
            self.evictions
                .delegations
                .extend(self.delegations.remove(&root).map(|delegation| (root, delegation.session)));
        }
        if self.nodes.is_empty() {
            self.nodes.shrink_to_fit();
        }
    }
}

/// The uid of a local operation: the superuser, or the user who got the delegation.
#[derive(Debug, Clone, Copy)]
pub(super) struct LocalCaller(pub(super) u32);

impl LocalCaller {
    pub(super) const fn is_root(self) -> bool {
        self.0 == 0
    }

    /// Returns whether the caller is the superuser, or the owner with these mode bits. The namenodes decide all other
    /// cases.
    pub(super) const fn may(self, attributes: &v1::Attributes, bits: u32) -> bool {
        self.is_root() || self.0 == attributes.uid && attributes.mode & bits == bits
    }
}
