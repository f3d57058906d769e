//! What is noted of what the kernel keeps, and what it has to drop for a piece of news. Nothing here talks to anybody; the
//! invariants are those of the module above.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Instant;

use client::{Attributes, Changed, Entry, Kind};
use tracing::debug;
use types::{InodeId, WATCHED_NAMES};
use write_back::Ticket;

use super::absent::NegativeDentries;
use super::own::OwnDirectories;
use super::prefetched::PrefetchedEntries;
use super::recent::RecentlyBare;
use super::slot::Slot;

/// Names that the kernel keeps for long: some 300 bytes each here, and more than a kilobyte in the kernel.
pub(super) const KEPT: usize = 1 << 20;
/// Names that are given up together, before there is no room left.
pub(super) const GIVEN_UP: usize = KEPT / 32;

/// An invalidation of names or pages in the kernel. It waits for requests that are under way, so threads that serve none send it.
#[derive(Debug)]
pub(super) enum Notice {
    Name(Slot),
    Pages(InodeId),
    /// A name, and the attributes of what it stands for: there is no room for it any more.
    GivenUp(Slot, InodeId),
    /// The kernel has dropped everything that was said before this: it need not be watched any more.
    Unwatch(InodeId),
}

#[derive(Debug, Default)]
pub(super) struct State {
    /// Counts news and new watches.
    pub(super) clock: u64,
    /// When everything was last in doubt.
    pub(super) doubted: u64,
    /// When an extended attribute of anything was last changed through this mount, which is not told of that.
    pub(super) attributed: u64,
    pub(super) directories: HashMap<InodeId, Directory>,
    /// How often the kernel has looked up each inode that it holds: the only thing here that grows with those.
    pub(super) lookups: HashMap<InodeId, u64>,
    /// Of the directories among them: where they are, and whether they have a quota.
    pub(super) places: HashMap<InodeId, DirectoryPlace>,
    /// Inodes that the kernel keeps for long.
    pub(super) nodes: HashMap<InodeId, Node>,
    /// Names in all directories.
    pub(super) kept: usize,
    /// Names that were given up, and that the kernel may still keep.
    pub(super) leaving: usize,
    /// The inodes of `nodes` by age, each with [`Node::number`]. Some are not there any more, or under a later number.
    order: VecDeque<(u64, InodeId)>,
    /// The same as [`Node::changed`], of all inodes that are not noted.
    changed: u64,
    /// How many names were noted so far.
    noted: u64,
    pub(super) absent: NegativeDentries,
    pub(super) own: OwnDirectories,
    pub(super) prefetched: PrefetchedEntries,
    pub(super) recently_bare: RecentlyBare,
    /// There is no directory to be given up before.
    pub(super) full_until: Option<Instant>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct DirectoryPlace {
    pub(super) parent: InodeId,
    pub(super) has_quota: bool,
    /// It had no subdirectories when it was looked up.
    pub(super) is_leaf: bool,
    /// Uid and gid.
    pub(super) owner: (u32, u32),
}

#[derive(Debug)]
pub(super) struct Directory {
    /// Since when it is watched, if it is by now.
    pub(super) since: Option<u64>,
    pub(super) news: u64,
    /// When this mount last took away a name, or moved one.
    pub(super) moved: u64,
    pub(super) used: Instant,
    pub(super) refused: Option<Instant>,
    /// Those that the kernel keeps for long.
    pub(super) names: HashMap<Arc<[u8]>, InodeId>,
    /// The kernel was told of all that is in it, and has the attributes: since when, in news and in time.
    pub(super) listed: Option<(Ticket, Instant)>,
}

impl Directory {
    /// Not watched yet.
    pub(super) fn new(used: Instant) -> Self {
        Self { since: None, news: 0, moved: 0, used, refused: None, names: HashMap::new(), listed: None }
    }

    /// Removes a name, and returns its inode. The table shrinks: [`KEPT`] bounds the names, not the capacity of all tables.
    fn remove_name(&mut self, name: &[u8]) -> Option<InodeId> {
        let inode = self.names.remove(name)?;
        if self.names.len() * 4 <= self.names.capacity() {
            self.names.shrink_to(self.names.len() * 2);
        }
        Some(inode)
    }

    /// Whether it is watched, or will not be for a while.
    pub(super) fn is_decided(&self) -> bool {
        self.since.is_some() || self.refused.is_some()
    }
}

/// An inode that the kernel keeps for long, by one name.
#[derive(Debug)]
pub(super) struct Node {
    /// Counts what was noted before it.
    number: u64,
    pub(super) directory: InodeId,
    pub(super) name: Arc<[u8]>,
    /// When it was last told of, or asked for.
    pub(super) news: u64,
    /// Attributes that the kernel was given and may keep for long, unless there was news of them since.
    pub(super) told: Option<CachedAttributes>,
    /// The kernel's pages were read while news of the file was told.
    pub(super) pages: bool,
    is_directory: bool,
    /// When this mount last began or ended a change of its attributes.
    changed: u64,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct CachedAttributes {
    at: Instant,
    /// It has neither extended attributes nor access control lists.
    is_bare: bool,
}

/// What the kernel is to drop.
#[derive(Debug, Default)]
pub(super) struct Invalidations {
    pub(super) attributes: Vec<InodeId>,
    pub(super) names: Vec<Notice>,
    pub(super) pages: Vec<InodeId>,
}

impl State {
    pub(super) fn parent(&self, inode: InodeId) -> Option<InodeId> {
        let place = self.places.get(&inode).map(|place| place.parent);
        place.or_else(|| Some(self.nodes.get(&inode)?.directory))
    }

    /// Invariant 2, for names in a watched directory and its own attributes.
    pub(super) fn is_current(&self, directory: InodeId, ticket: Ticket) -> bool {
        let known = self.directories.get(&directory);
        let is_watched =
            known.is_some_and(|known| known.since.is_some_and(|since| since <= ticket.0) && known.news <= ticket.0);
        is_watched && self.doubted <= ticket.0
    }

    /// Invariant 2, for what the kernel knows by a name in a watched directory.
    pub(super) fn is_fresh(&self, inode: InodeId, ticket: Ticket) -> bool {
        let Some(node) = self.nodes.get(&inode) else { return false };
        let since = self.directories.get(&node.directory).and_then(|known| known.since);
        since.is_some_and(|since| since <= ticket.0) && node.news <= ticket.0 && self.doubted <= ticket.0
    }

    /// The kernel is given a name: whether it may keep that, and the attributes of what has it.
    pub(super) fn grant(&mut self, ticket: Ticket, slot: &Slot, attributes: &Attributes, now: Instant) -> (bool, bool) {
        let inode = attributes.inode;
        let is_current = self.is_current(slot.directory, ticket);
        let has_own_watch = self.is_current(inode, ticket);
        *self.lookups.entry(inode).or_default() += 1;
        if attributes.kind == Kind::Directory {
            let has_quota = attributes.quota.is_some();
            let owner = (attributes.uid, attributes.gid);
            let is_leaf = attributes.links == 2;
            self.places.insert(inode, DirectoryPlace { parent: slot.directory, has_quota, is_leaf, owner });
        }
        self.absent.drop_name(slot);
        let known = self.nodes.get(&inode);
        let is_here = known.is_some_and(|node| node.directory == slot.directory && *node.name == *slot.name);
        let may_be_noted = known.is_none() && self.kept + self.leaving < KEPT;
        if !is_current || !(is_here || may_be_noted) {
            self.told_briefly(ticket, attributes, now);
            return (false, false);
        }
        if !is_here {
            let name: Arc<[u8]> = slot.name.as_slice().into();
            let directory = self.directories.get_mut(&slot.directory).expect("it is watched");
            if let Some(other) = directory.names.insert(name.clone(), inode) {
                // It stood for another before, which is told of separately.
                self.nodes.remove(&other);
            } else {
                self.kept += 1;
            }
            // Answers that were asked for earlier may be older than news that came before it was noted.
            let number = self.noted;
            let directory = slot.directory;
            let is_directory = attributes.kind == Kind::Directory;
            let node = Node {
                number,
                directory,
                name,
                news: ticket.0,
                told: None,
                pages: false,
                is_directory,
                changed: self.changed,
            };
            self.nodes.insert(inode, node);
            self.noted += 1;
            self.order.push_back((number, inode));
            if self.order.len() > 2 * KEPT {
                let nodes = &self.nodes;
                self.order.retain(|(number, inode)| nodes.get(inode).is_some_and(|node| node.number == *number));
            }
        }
        let is_told = match attributes.kind {
            Kind::Directory => has_own_watch,
            _ => attributes.links <= WATCHED_NAMES,
        };
        if is_told {
            self.told(ticket, attributes, now);
        } else {
            self.told_briefly(ticket, attributes, now);
        }
        (true, is_told)
    }

    /// The kernel is given attributes: whether it may keep them.
    pub(super) fn grant_attributes(&mut self, ticket: Ticket, attributes: &Attributes, now: Instant) -> bool {
        let inode = attributes.inode;
        let is_told = match attributes.kind {
            Kind::Directory => self.is_current(inode, ticket),
            _ => self.is_fresh(inode, ticket) && attributes.links <= WATCHED_NAMES,
        };
        if is_told {
            self.told(ticket, attributes, now);
        } else {
            self.told_briefly(ticket, attributes, now);
        }
        is_told
    }

    /// Whether attributes that were requested then are still the same: nobody has changed them, this mount included.
    pub(super) fn is_unchanged(&self, inode: InodeId, ticket: Ticket) -> bool {
        self.is_fresh(inode, ticket) && self.nodes.get(&inode).is_some_and(|node| node.changed <= ticket.0)
    }

    /// This mount begins or ends a change of attributes.
    pub(super) fn changing(&mut self, inode: InodeId) {
        self.clock += 1;
        let clock = self.clock;
        match self.nodes.get_mut(&inode) {
            Some(node) => node.changed = clock,
            None => self.changed = clock,
        }
    }

    /// Whether this mount has taken names out of a directory since a list of it was requested.
    pub(super) fn has_moved(&self, directory: InodeId, ticket: Ticket) -> bool {
        self.directories.get(&directory).is_some_and(|known| known.moved > ticket.0)
    }

    /// Whether a name stands for something else than a directory, for sure.
    pub(super) fn is_file(&self, slot: &Slot) -> bool {
        let inode = self.directories.get(&slot.directory).and_then(|known| known.names.get(slot.name.as_slice()));
        inode.and_then(|inode| self.nodes.get(inode)).is_some_and(|node| !node.is_directory)
    }

    /// Whether something has neither extended attributes nor access control lists, as of the ticket and since.
    fn shows_bare(&self, ticket: Ticket, attributes: &Attributes) -> bool {
        let has_lists = attributes.access_acl || attributes.default_acl;
        attributes.no_xattrs && !has_lists && self.attributed <= ticket.0
    }

    /// The kernel is given attributes that it may keep for a moment only.
    fn told_briefly(&mut self, ticket: Ticket, attributes: &Attributes, now: Instant) {
        if self.shows_bare(ticket, attributes) {
            self.recently_bare.note(attributes.inode, now);
        } else {
            self.recently_bare.forget(attributes.inode);
        }
    }

    fn told(&mut self, ticket: Ticket, attributes: &Attributes, at: Instant) {
        let is_bare = self.shows_bare(ticket, attributes);
        self.recently_bare.forget(attributes.inode);
        if let Some(node) = self.nodes.get_mut(&attributes.inode) {
            node.told = Some(CachedAttributes { at, is_bare });
        }
    }

    /// Whether it is certain that something has neither extended attributes nor access control lists.
    pub(super) fn is_bare(&self, inode: InodeId) -> bool {
        self.nodes.get(&inode).and_then(|node| node.told).is_some_and(|told| told.is_bare)
    }

    /// They are going to be changed through this mount, or have been. Answers that were asked for before may say either.
    pub(super) fn changing_xattrs(&mut self, inode: InodeId) {
        self.clock += 1;
        self.attributed = self.clock;
        self.doubt_attributes(inode);
    }

    /// The kernel is to drop the attributes of something.
    fn doubt_attributes(&mut self, inode: InodeId) {
        self.recently_bare.forget(inode);
        if let Some(node) = self.nodes.get_mut(&inode) {
            node.told = None;
        }
    }

    /// Since when the kernel has the attributes of all of these in a directory, if it has.
    pub(super) fn told_since<'a>(
        &self,
        directory: InodeId,
        names: impl Iterator<Item = &'a [u8]>,
        now: Instant,
    ) -> Option<Instant> {
        let known = self.directories.get(&directory)?;
        let mut since = now;
        for name in names {
            since = since.min(self.nodes.get(known.names.get(name)?)?.told?.at);
        }
        Some(since)
    }

    /// The kernel is told that there is no such name: whether it may keep that until then.
    pub(super) fn grant_absence(&mut self, ticket: Ticket, slot: &Slot, now: Instant, until: Instant) -> bool {
        self.is_current(slot.directory, ticket) && self.absent.keep(slot, now, until)
    }

    /// All `entries` of a directory have been told, as of the ticket, and the kernel has the attributes since then; unless they
    /// were too many for it to keep.
    pub(super) fn listed(&mut self, directory: InodeId, ticket: Ticket, since: Instant, entries: u64) {
        if let Some(known) = self.directories.get_mut(&directory)
            && known.names.len() as u64 >= entries
        {
            known.listed = Some((ticket, since));
        }
    }

    /// Whether a list of the directory that the kernel has, from after `since`, is what it would be told now (invariant 2).
    pub(super) fn is_listed(&self, directory: InodeId, since: Instant) -> bool {
        let listed = self.directories.get(&directory).and_then(|known| known.listed);
        listed.is_some_and(|(ticket, at)| at >= since && self.is_current(directory, ticket))
    }

    /// Takes a name out of what is kept. Gives what it stood for.
    pub(super) fn drop_name(&mut self, slot: &Slot) -> Option<InodeId> {
        self.prefetched.drop_name(slot);
        let inode = self.directories.get_mut(&slot.directory)?.remove_name(&slot.name)?;
        self.kept -= 1;
        self.nodes.remove(&inode);
        Some(inode)
    }

    /// Makes room for other names: the oldest are given up, which the kernel has to drop.
    pub(super) fn give_up_oldest(&mut self) -> Vec<Notice> {
        let mut given_up = Vec::new();
        if self.kept < KEPT - GIVEN_UP || self.leaving > 0 {
            return given_up;
        }
        // Not more are looked at than there are, since directories go to the end.
        for _ in 0..self.order.len() {
            let Some((number, inode)) = self.order.pop_front() else { break };
            let Some(node) = self.nodes.get(&inode).filter(|node| node.number == number) else { continue };
            // The kernel may have to unhash it (see `expire`), though programs work in it or something is mounted below.
            if node.is_directory {
                self.order.push_back((number, inode));
                continue;
            }
            let slot = Slot { directory: node.directory, name: node.name.to_vec() };
            if let Some(directory) = self.directories.get_mut(&slot.directory) {
                // The kernel would ask for the attributes one by one.
                directory.listed = None;
            }
            self.drop_name(&slot);
            given_up.push(Notice::GivenUp(slot, inode));
            if given_up.len() == GIVEN_UP {
                break;
            }
        }
        self.leaving += given_up.len();
        given_up
    }

    pub(super) fn forget(&mut self, inode: InodeId, lookups: u64) {
        let Some(held) = self.lookups.get_mut(&inode) else { return };
        *held = held.saturating_sub(lookups);
        if *held > 0 {
            return;
        }
        self.lookups.remove(&inode);
        self.places.remove(&inode);
        self.prefetched.drop_inode(inode);
        if let Some(node) = self.nodes.remove(&inode)
            && let Some(directory) = self.directories.get_mut(&node.directory)
            && directory.remove_name(&node.name).is_some()
        {
            self.kept -= 1;
        }
    }

    pub(super) fn watched(&mut self, directory: InodeId, watched: Result<(), client::Error>) {
        self.clock += 1;
        let clock = self.clock;
        let Some(known) = self.directories.get_mut(&directory) else { return };
        match watched {
            Ok(()) => known.since = Some(clock),
            Err(error) => {
                debug!(%directory, %error, "cannot watch a directory");
                known.refused = Some(Instant::now());
            }
        }
    }

    /// What is in a directory that was made here, as it was asked for once it was watched.
    pub(super) fn own_listed(
        &mut self,
        directory: InodeId,
        ticket: Ticket,
        listed: Result<(Vec<Entry>, bool), client::Error>,
    ) {
        match listed {
            Ok((entries, false)) if self.is_current(directory, ticket) => {
                self.own.complete(directory, entries.iter().map(|entry| entry.name.as_bytes()));
            }
            _ => self.own.give_up(directory),
        }
    }

    pub(super) fn news(&mut self, changed: Changed) -> Invalidations {
        let Changed { inode: directory, names, attributes, content, children } = changed;
        self.clock += 1;
        let clock = self.clock;
        let mut drops = Invalidations::default();
        if let Some(known) = self.directories.get_mut(&directory) {
            known.news = clock;
        }
        if !names.is_empty() {
            self.own.give_up(directory);
        }
        for name in names {
            let slot = Slot { directory, name };
            drops.attributes.extend(self.drop_name(&slot));
            self.absent.drop_name(&slot);
            drops.names.push(Notice::Name(slot));
        }
        if attributes || content {
            drops.attributes.push(directory);
            self.doubt_attributes(directory);
        }
        for child in children {
            self.recently_bare.forget(child.inode);
            self.prefetched.drop_inode(child.inode);
            if let Some(node) = self.nodes.get_mut(&child.inode) {
                node.news = clock;
                node.told = None;
            }
            if self.lookups.contains_key(&child.inode) {
                drops.attributes.push(child.inode);
                if child.content {
                    drops.pages.push(child.inode);
                }
            }
        }
        drops
    }

    /// Anything may have changed.
    pub(super) fn doubt(&mut self) -> Invalidations {
        self.clock += 1;
        self.doubted = self.clock;
        self.recently_bare.clear();
        let mut drops = Invalidations::default();
        let directories: Vec<InodeId> = self.directories.keys().copied().collect();
        for directory in directories {
            drops.attributes.push(directory);
            drops.append(self.drop_names(directory));
        }
        drops
    }

    /// The kernel is to know nothing any more of what is in a directory.
    pub(super) fn drop_names(&mut self, directory: InodeId) -> Invalidations {
        let mut drops = Invalidations::default();
        drops.names.extend(self.absent.drop_names(directory).map(Notice::Name));
        self.own.give_up(directory);
        self.prefetched.drop_directory(directory);
        let Some(known) = self.directories.get_mut(&directory) else { return drops };
        let names = std::mem::take(&mut known.names);
        self.kept -= names.len();
        for (name, inode) in names {
            if self.nodes.remove(&inode).is_some() {
                drops.attributes.push(inode);
                drops.pages.push(inode);
            }
            drops.names.push(Notice::Name(Slot { directory, name: name.to_vec() }));
        }
        drops
    }

    pub(super) fn leave(&mut self, directory: InodeId) -> Invalidations {
        let mut drops = self.drop_names(directory);
        self.directories.remove(&directory);
        drops.attributes.push(directory);
        self.doubt_attributes(directory);
        drops
    }
}

impl Invalidations {
    pub(super) fn append(&mut self, other: Self) {
        self.attributes.extend(other.attributes);
        self.names.extend(other.names);
        self.pages.extend(other.pages);
    }
}

#[cfg(test)]
pub(super) mod tests;
