//! The model of the kernel's caches. It does no IO. The parent module lists the invariants.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Instant;

use client::{Attributes, Entry, Kind};
use tracing::debug;
use types::{InodeId, WATCHED_NAMES};
use write_back::CacheTicket;

use super::absent::ExpiringDentries;
use super::change_log::ChangeLog;
use super::dentry_key::DentryKey;
use super::kernel_notice::KernelNotice;
use super::open_file_state::OpenFile;
use super::own::OwnDirectories;
use super::prefetched::PrefetchedEntries;
use super::recent::NoXattrCache;
use super::search_checks::SearchChecks;
use super::short_lived::ShortLivedEntries;

/// The maximum number of tracked names. Each takes about 300 bytes here, and more than a kilobyte in the kernel.
pub(super) const MAX_NAMES: usize = 1 << 20;
/// The number of names that are evicted together, shortly before the limit is reached.
pub(super) const EVICTION_BATCH: usize = MAX_NAMES / 32;

/// The names, attributes and pages that the kernel may have cached.
#[derive(Debug, Default)]
pub(super) struct CacheState {
    /// A logical clock that advances with each notification, new watch and local change. A [`CacheTicket`] is a reading of
    /// it.
    pub(super) clock: u64,
    /// The clock when all caches were last invalidated.
    pub(super) last_full_invalidation: u64,
    /// The clock when a lock was last granted. Older replies are not cached without a watch (invariant 9).
    pub(super) last_lock_grant: u64,
    /// Whether notifications may be missing, because the leader has not answered a recent probe (invariant 7).
    pub(super) has_lease_lapsed: bool,
    /// Whether a request has used the caches since the lease task last cleared this.
    pub(super) is_used: bool,
    /// The clock when this mount last changed any extended attribute. A mount is not notified of its own changes.
    pub(super) last_xattr_change: u64,
    /// The clock when this mount last removed or renamed any entry.
    pub(super) last_move: u64,
    /// The changes of this mount.
    pub(super) local_changes: ChangeLog,
    /// The notifications about the content of files that the kernel holds.
    pub(super) content_changes: ChangeLog,
    pub(super) directories: HashMap<InodeId, WatchedDirectory>,
    /// The kernel's lookup count of each inode that it holds. Only the kernel bounds its size.
    pub(super) lookups: HashMap<InodeId, u64>,
    /// The parent, owner and quota of each directory in `lookups`.
    pub(super) directory_metadata: HashMap<InodeId, DirectoryMetadata>,
    /// The ancestors with quotas of the inodes in `lookups` that were found by number, below the mounted directory.
    pub(super) quotas_by_number: HashMap<InodeId, Vec<InodeId>>,
    /// The inodes whose names were granted the long lifetime.
    pub(super) nodes: HashMap<InodeId, TrackedInode>,
    /// The files that have a handle, and thus may be mapped.
    pub(super) open_files: HashMap<InodeId, OpenFile>,
    /// The number of tracked names, over all directories.
    pub(super) name_count: usize,
    /// The number of evicted names whose invalidation is still queued.
    pub(super) pending_evictions: usize,
    /// The eviction queue, oldest first. An entry is obsolete unless `nodes` has its inode with the same
    /// [`TrackedInode::sequence`].
    eviction_queue: VecDeque<(u64, InodeId)>,
    /// The equivalent of [`TrackedInode::last_local_change`] for all untracked inodes together.
    last_local_change: u64,
    /// The sequence number of the next tracked name.
    next_sequence: u64,
    pub(super) negative_dentries: ExpiringDentries,
    /// The targets of this mount's renames. The kernel moves a dentry together with its lifetime.
    pub(super) renamed_dentries: ExpiringDentries,
    /// The number of sweeps so far, which are a second apart.
    pub(super) sweep_count: u32,
    /// The names that were invalidated just after a reply, each with the count of sweeps at that time (invariant 3).
    pub(super) contested_names: VecDeque<(u32, DentryKey)>,
    pub(super) short_lived: ShortLivedEntries,
    pub(super) own_directories: OwnDirectories,
    pub(super) prefetched: PrefetchedEntries,
    pub(super) no_xattr_cache: NoXattrCache,
    pub(super) search_checks: SearchChecks,
    /// The time before which no further search for idle directories is made.
    pub(super) full_until: Option<Instant>,
}

/// The position and ownership of a directory that the kernel holds.
#[derive(Debug, Clone, Copy)]
pub(super) struct DirectoryMetadata {
    pub(super) parent: InodeId,
    pub(super) has_quota: bool,
    /// Whether the directory had no subdirectories at its last lookup.
    pub(super) is_leaf: bool,
    /// The uid and gid.
    pub(super) owner: (u32, u32),
}

/// A directory whose watch is requested, active or refused.
#[derive(Debug)]
pub(super) struct WatchedDirectory {
    /// The clock when the watch became active; `None` until then.
    pub(super) since: Option<u64>,
    /// The clock at the last notification or local removal in this directory.
    pub(super) last_change: u64,
    /// The clock when this mount last removed or renamed an entry.
    pub(super) last_move: u64,
    /// The clock when this mount last ended an attempt to create an entry.
    pub(super) last_creation: u64,
    pub(super) last_used: Instant,
    pub(super) refused_at: Option<Instant>,
    /// The entries that were granted the long lifetime.
    pub(super) names: HashMap<Arc<[u8]>, InodeId>,
    /// The ticket of the last complete listing, and the time since which the kernel has had the attributes of all its
    /// entries.
    pub(super) listing: Option<(CacheTicket, Instant)>,
    /// Whether the attributes that were granted the long lifetime show no access ACL; `false` after an invalidation.
    pub(super) has_no_access_acl: bool,
}

impl WatchedDirectory {
    /// Returns a directory whose watch is not active yet.
    pub(super) fn new(last_used: Instant) -> Self {
        Self {
            since: None,
            last_change: 0,
            last_move: 0,
            last_creation: 0,
            last_used,
            refused_at: None,
            names: HashMap::new(),
            listing: None,
            has_no_access_acl: false,
        }
    }

    /// Removes a name, and returns its inode. The table shrinks: [`MAX_NAMES`] bounds the names, not the capacity of all tables.
    fn remove_entry(&mut self, name: &[u8]) -> Option<InodeId> {
        let inode = self.names.remove(name)?;
        if self.names.len() * 4 <= self.names.capacity() {
            self.names.shrink_to(self.names.len() * 2);
        }
        Some(inode)
    }

    /// Returns whether the watch request has succeeded or failed.
    pub(super) fn is_decided(&self) -> bool {
        self.since.is_some() || self.refused_at.is_some()
    }
}

/// An inode that was granted the long lifetime. Only one of its names is tracked.
#[derive(Debug)]
pub(super) struct TrackedInode {
    /// The sequence number in the eviction queue.
    sequence: u64,
    pub(super) directory: InodeId,
    pub(super) name: Arc<[u8]>,
    /// The ticket of its first lookup, since which its directory has reported all its changes.
    pub(super) tracked_since: u64,
    /// The count of sweeps when its name was last granted the long lifetime.
    pub(super) granted_in_sweep: u32,
    /// The clock at its last notification; initially, the ticket of its lookup.
    pub(super) last_change: u64,
    /// The attributes that were granted the long lifetime; `None` after an invalidation.
    pub(super) cached_attributes: Option<CachedAttributes>,
    /// Whether the kernel's pages were read under the watch, and are therefore valid.
    pub(super) pages: bool,
    /// The next entry of the same kind in the last listing of its directory.
    pub(super) next_sibling: Option<InodeId>,
    is_directory: bool,
    /// The clock when this mount last began or ended a change of its attributes.
    last_local_change: u64,
}

/// The directory in which a file had a watched name at some time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WatchedName {
    directory: InodeId,
    ticket: CacheTicket,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct CachedAttributes {
    cached_at: Instant,
    /// Whether the inode has neither extended attributes nor access control lists.
    has_no_xattrs: bool,
}

impl CacheState {
    pub(super) fn parent(&self, inode: InodeId) -> Option<InodeId> {
        let metadata = self.directory_metadata.get(&inode).map(|metadata| metadata.parent);
        metadata.or_else(|| Some(self.nodes.get(&inode)?.directory))
    }

    /// Returns whether a directory has been watched and unchanged since `ticket` (invariant 2). This covers its names
    /// and its own attributes.
    pub(super) fn is_current(&self, directory: InodeId, ticket: CacheTicket) -> bool {
        let watch = self.directories.get(&directory);
        let is_watched = watch
            .is_some_and(|watch| watch.since.is_some_and(|since| since <= ticket.0) && watch.last_change <= ticket.0);
        is_watched && self.has_all_notifications(ticket)
    }

    /// Returns whether the lease is valid, and no notification has been missed since `ticket`.
    const fn has_all_notifications(&self, ticket: CacheTicket) -> bool {
        !self.has_lease_lapsed && self.last_full_invalidation <= ticket.0
    }

    /// Returns whether an inode has been watched through its directory, without a notification, since `ticket`
    /// (invariant 2).
    pub(super) fn is_fresh(&self, inode: InodeId, ticket: CacheTicket) -> bool {
        let Some(node) = self.nodes.get(&inode) else { return false };
        let since = self.directories.get(&node.directory).and_then(|watch| watch.since);
        since.is_some_and(|since| since <= ticket.0)
            && node.last_change <= ticket.0
            && self.has_all_notifications(ticket)
    }

    /// Returns the name of a file if its removal would be noticed from now on.
    pub(super) fn watched_name(&self, inode: InodeId) -> Option<WatchedName> {
        let ticket = CacheTicket(self.clock);
        let directory = self.nodes.get(&inode)?.directory;
        self.is_fresh(inode, ticket).then_some(WatchedName { directory, ticket })
    }

    /// Returns whether a file is known to be unchanged by others under that name. After the kernel has forgotten the file, only an unchanged
    /// directory shows that.
    pub(super) fn has_kept_name(&self, inode: InodeId, WatchedName { directory, ticket }: WatchedName) -> bool {
        self.is_fresh(inode, ticket) || self.is_current(directory, ticket)
    }

    /// Returns whether a notification, the loss of notifications or a lock grant has invalidated unwatched content of a
    /// file since `ticket`.
    pub(super) fn is_outdated(&self, inode: InodeId, ticket: CacheTicket) -> bool {
        self.content_changes.has_changed(inode, ticket)
            || self.last_full_invalidation.max(self.last_lock_grant) > ticket.0
    }

    /// Records the reply to a lookup. Returns whether the name and the attributes, respectively, get the long lifetime.
    pub(super) fn grant(
        &mut self,
        ticket: CacheTicket,
        key: &DentryKey,
        attributes: &Attributes,
        now: Instant,
    ) -> (bool, bool) {
        let inode = attributes.inode;
        let is_current = self.is_current(key.directory, ticket);
        let has_own_watch = self.is_current(inode, ticket);
        *self.lookups.entry(inode).or_default() += 1;
        if attributes.kind == Kind::Directory {
            let has_quota = attributes.quota.is_some();
            let owner = (attributes.uid, attributes.gid);
            let is_leaf = attributes.links == 2;
            self.directory_metadata
                .insert(inode, DirectoryMetadata { parent: key.directory, has_quota, is_leaf, owner });
        }
        self.negative_dentries.remove_name(key);
        let tracked_inode = self.nodes.get(&inode);
        let is_tracked = tracked_inode.is_some_and(|node| node.directory == key.directory && *node.name == *key.name);
        let can_track = tracked_inode.is_none() && self.name_count + self.pending_evictions < MAX_NAMES;
        if !is_current || !(is_tracked || can_track) {
            self.record_short_lived(ticket, attributes, now);
            return (false, false);
        }
        if let Some(node) = self.nodes.get_mut(&inode) {
            node.granted_in_sweep = self.sweep_count;
        } else {
            let name: Arc<[u8]> = key.name.as_slice().into();
            let directory = self.directories.get_mut(&key.directory).expect("the directory is watched");
            if let Some(replaced_inode) = directory.names.insert(name.clone(), inode) {
                // The name referred to another inode, whose change is notified separately.
                self.nodes.remove(&replaced_inode);
            } else {
                self.name_count += 1;
            }
            // Start at this ticket: earlier replies may predate notifications that arrived while the inode was
            // untracked.
            let sequence = self.next_sequence;
            let directory = key.directory;
            let is_directory = attributes.kind == Kind::Directory;
            let node = TrackedInode {
                sequence,
                directory,
                name,
                tracked_since: ticket.0,
                granted_in_sweep: self.sweep_count,
                last_change: ticket.0,
                cached_attributes: None,
                pages: false,
                next_sibling: None,
                is_directory,
                last_local_change: self.last_local_change,
            };
            self.nodes.insert(inode, node);
            self.next_sequence += 1;
            self.eviction_queue.push_back((sequence, inode));
            if self.eviction_queue.len() > 2 * MAX_NAMES {
                let nodes = &self.nodes;
                self.eviction_queue
                    .retain(|(sequence, inode)| nodes.get(inode).is_some_and(|node| node.sequence == *sequence));
            }
        }
        let is_long_lived = match attributes.kind {
            Kind::Directory => has_own_watch,
            _ => attributes.links <= WATCHED_NAMES && !self.is_length_unconfirmed(inode),
        };
        if is_long_lived {
            self.record_long_lived(ticket, attributes, now);
        } else {
            self.record_short_lived(ticket, attributes, now);
        }
        (true, is_long_lived)
    }

    /// Records a reply with attributes. Returns whether they get the long lifetime.
    pub(super) fn grant_attributes(&mut self, ticket: CacheTicket, attributes: &Attributes, now: Instant) -> bool {
        let inode = attributes.inode;
        let is_long_lived = match attributes.kind {
            Kind::Directory => self.is_current(inode, ticket),
            _ => {
                self.is_fresh(inode, ticket) && attributes.links <= WATCHED_NAMES && !self.is_length_unconfirmed(inode)
            }
        };
        if is_long_lived {
            self.record_long_lived(ticket, attributes, now);
        } else {
            self.record_short_lived(ticket, attributes, now);
        }
        is_long_lived
    }

    /// Returns whether no client, including this mount, has changed the attributes since `ticket`.
    pub(super) fn is_unchanged(&self, inode: InodeId, ticket: CacheTicket) -> bool {
        self.is_fresh(inode, ticket) && self.nodes.get(&inode).is_some_and(|node| node.last_local_change <= ticket.0)
    }

    /// Advances the clock for a change of an inode by this mount, and returns the new reading.
    pub(super) fn log_change(&mut self, inode: InodeId) -> u64 {
        self.clock += 1;
        self.local_changes.record(inode, self.clock);
        self.clock
    }

    /// Records the start or end of a change of attributes by this mount.
    pub(super) fn mark_changing(&mut self, inode: InodeId) {
        let clock = self.log_change(inode);
        match self.nodes.get_mut(&inode) {
            Some(node) => node.last_local_change = clock,
            None => self.last_local_change = clock,
        }
    }

    /// Returns whether this mount has removed or renamed entries of a directory since `ticket`.
    pub(super) fn has_moved(&self, directory: InodeId, ticket: CacheTicket) -> bool {
        self.directories.get(&directory).is_some_and(|watch| watch.last_move > ticket.0)
    }

    /// Returns whether a name is known to refer to something other than a directory.
    pub(super) fn is_file(&self, key: &DentryKey) -> bool {
        self.tracked(key).is_some_and(|node| !node.is_directory)
    }

    /// Returns the inode of a tracked name.
    pub(super) fn tracked(&self, key: &DentryKey) -> Option<&TrackedInode> {
        self.nodes.get(self.directories.get(&key.directory)?.names.get(key.name.as_slice())?)
    }

    /// Returns whether a reply shows no extended attributes or access control lists, and this mount has set none since
    /// `ticket`.
    fn reports_no_xattrs(&self, ticket: CacheTicket, attributes: &Attributes) -> bool {
        let has_acls = attributes.access_acl || attributes.default_acl;
        attributes.no_xattrs && !has_acls && self.last_xattr_change <= ticket.0
    }

    /// Records attributes that get only the short lifetime.
    fn record_short_lived(&mut self, ticket: CacheTicket, attributes: &Attributes, now: Instant) {
        if self.reports_no_xattrs(ticket, attributes) && self.last_lock_grant <= ticket.0 {
            self.no_xattr_cache.insert(attributes.inode, now);
        } else {
            self.no_xattr_cache.forget(attributes.inode);
        }
    }

    fn record_long_lived(&mut self, ticket: CacheTicket, attributes: &Attributes, cached_at: Instant) {
        let has_no_xattrs = self.reports_no_xattrs(ticket, attributes);
        self.no_xattr_cache.forget(attributes.inode);
        if let Some(node) = self.nodes.get_mut(&attributes.inode) {
            node.cached_attributes = Some(CachedAttributes { cached_at, has_no_xattrs });
        }
        if let Some(watch) = self.directories.get_mut(&attributes.inode) {
            watch.has_no_access_acl = !attributes.access_acl && self.last_xattr_change <= ticket.0;
        }
    }

    /// Returns whether an inode is known to have neither extended attributes nor access control lists.
    pub(super) fn has_no_xattrs(&self, inode: InodeId) -> bool {
        self.nodes
            .get(&inode)
            .filter(|_| !self.has_lease_lapsed)
            .and_then(|node| node.cached_attributes)
            .is_some_and(|cached_attributes| cached_attributes.has_no_xattrs)
    }

    /// Records the start or end of a change of extended attributes by this mount. Replies to earlier requests may show
    /// either state.
    pub(super) fn mark_xattrs_changing(&mut self, inode: InodeId) {
        self.clock += 1;
        self.last_xattr_change = self.clock;
        self.clear_attributes(inode);
    }

    /// Marks the attributes of an inode as no longer cached.
    pub(super) fn clear_attributes(&mut self, inode: InodeId) {
        self.no_xattr_cache.forget(inode);
        if let Some(watch) = self.directories.get_mut(&inode) {
            watch.has_no_access_acl = false;
        }
        if let Some(node) = self.nodes.get_mut(&inode) {
            node.cached_attributes = None;
        }
    }

    /// Returns the time since which the kernel has had the attributes of all `names`, or `None` if it lacks any.
    pub(super) fn cached_since<'a>(
        &self,
        directory: InodeId,
        names: impl Iterator<Item = &'a [u8]>,
        now: Instant,
    ) -> Option<Instant> {
        let watch = self.directories.get(&directory)?;
        let mut since = now;
        for name in names {
            since = since.min(self.nodes.get(watch.names.get(name)?)?.cached_attributes?.cached_at);
        }
        Some(since)
    }

    /// Records the reply that a name does not exist. Returns whether the kernel may cache it until `until`.
    pub(super) fn grant_absence(
        &mut self,
        ticket: CacheTicket,
        key: &DentryKey,
        now: Instant,
        expires_at: Instant,
    ) -> bool {
        self.is_current(key.directory, ticket) && self.negative_dentries.insert(key, now, expires_at)
    }

    /// Records a complete listing, requested at `ticket`, whose attributes the kernel has had from `since` on. It is
    /// ignored unless all `entries` are tracked.
    pub(super) fn record_listing(&mut self, directory: InodeId, ticket: CacheTicket, since: Instant, entries: u64) {
        if let Some(watch) = self.directories.get_mut(&directory)
            && watch.names.len() as u64 >= entries
        {
            watch.listing = Some((ticket, since));
        }
    }

    /// Returns whether the kernel's listing of a directory is current and not older than `since` (invariant 2).
    pub(super) fn is_listed(&self, directory: InodeId, since: Instant) -> bool {
        let listing = self.directories.get(&directory).and_then(|watch| watch.listing);
        listing.is_some_and(|(ticket, listed_at)| listed_at >= since && self.is_current(directory, ticket))
    }

    /// Stops tracking a name, and returns its inode if it was tracked.
    pub(super) fn remove_name(&mut self, key: &DentryKey) -> Option<InodeId> {
        self.prefetched.remove_name(key);
        let inode = self.directories.get_mut(&key.directory)?.remove_entry(&key.name)?;
        self.name_count -= 1;
        self.nodes.remove(&inode);
        Some(inode)
    }

    /// Evicts a batch of the oldest names if the table is nearly full, and returns their invalidations.
    pub(super) fn evict_oldest(&mut self) -> Vec<KernelNotice> {
        let mut notices = Vec::new();
        if self.name_count < MAX_NAMES - EVICTION_BATCH || self.pending_evictions > 0 {
            return notices;
        }
        // Directories are queued again, so the loop is limited to one pass.
        for _ in 0..self.eviction_queue.len() {
            let Some((sequence, inode)) = self.eviction_queue.pop_front() else { break };
            let Some(node) = self.nodes.get(&inode).filter(|node| node.sequence == sequence) else { continue };
            // Never evict a directory: the kernel may unhash it (see `expire_dentry`), even if it is a working directory or
            // has mounts below.
            if node.is_directory {
                self.eviction_queue.push_back((sequence, inode));
                continue;
            }
            let key = DentryKey { directory: node.directory, name: node.name.to_vec() };
            if let Some(directory) = self.directories.get_mut(&key.directory) {
                // With its cached listing, the kernel would request the missing attributes one by one.
                directory.listing = None;
            }
            self.remove_name(&key);
            notices.push(KernelNotice::Evicted(key, inode));
            if notices.len() == EVICTION_BATCH {
                break;
            }
        }
        self.pending_evictions += notices.len();
        notices
    }

    pub(super) fn forget(&mut self, inode: InodeId, lookups: u64) {
        let Some(count) = self.lookups.get_mut(&inode) else { return };
        *count = count.saturating_sub(lookups);
        if *count > 0 {
            return;
        }
        self.lookups.remove(&inode);
        self.quotas_by_number.remove(&inode);
        self.directory_metadata.remove(&inode);
        self.prefetched.remove_inode(inode);
        if let Some(node) = self.nodes.remove(&inode)
            && let Some(directory) = self.directories.get_mut(&node.directory)
            && directory.remove_entry(&node.name).is_some()
        {
            self.name_count -= 1;
        }
    }

    pub(super) fn record_watch(&mut self, directory: InodeId, result: Result<(), client::Error>) {
        self.clock += 1;
        let clock = self.clock;
        let Some(watch) = self.directories.get_mut(&directory) else { return };
        match result {
            Ok(()) => watch.since = Some(clock),
            Err(error) => {
                debug!(%directory, %error, "cannot watch a directory");
                watch.refused_at = Some(Instant::now());
            }
        }
    }

    /// Completes the names of a directory that this mount created, from a listing that was requested after its watch
    /// began.
    pub(super) fn complete_own_directory(
        &mut self,
        directory: InodeId,
        ticket: CacheTicket,
        listing: Result<(Vec<Entry>, bool), client::Error>,
    ) {
        match listing {
            Ok((entries, false)) if self.is_current(directory, ticket) => {
                self.own_directories.complete(directory, entries.iter().map(|entry| entry.name.as_bytes()));
            }
            _ => self.own_directories.untrack(directory),
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
