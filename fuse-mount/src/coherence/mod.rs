//! Keeps the kernel's caches of names, attributes and pages coherent with the changes of other clients.
//!
//! The mount watches the directories in use, and through them their files. Watched entries get a long cache lifetime
//! and are invalidated when they change. All others get a short lifetime.
//!
//! Invariants, cited by tests:
//! 1. Only watched entries get the long lifetime: names and files through their directory, and a directory through its
//!    own watch.
//! 2. A reply gets the long lifetime only if it was requested after the watch began and after the last notification.
//! 3. An invalidation reaches the kernel after the replies that it outdates: replies are sent under the lock, and a
//!    notification is first recorded under it. The kernel may apply them in the other order, so the invalidation of a
//!    name is repeated if it closely follows a reply.
//! 4. A directory and its entries are invalidated before its watch ends.
//! 5. The state is bounded, except for a count for each inode that the kernel holds. At the limit, the oldest names and
//!    the least recently used directories are evicted. While all directories are in use, no further one is watched.
//! 6. For a directory that this mount created and no other client has changed, the recorded names include all that
//!    exist.
//! 7. Watches count only under a lease, which each answered probe of the leader renews. If it expires while the kernel may
//!    have long lifetimes, everything is invalidated.
//! 8. A file that stays open is watched, through its directory or by itself. Otherwise it loses its pages each second.
//! 9. When a lock call returns, the kernel has all earlier invalidations, and nothing older that is not watched.
//! 10. A change of attributes does not keep the kernel from learning the new length of an open file. When a lock call returns,
//!     the kernel knows of the growth of that file.
//! 11. If the kernel checks no permissions, it caches no name in a directory that the user may not search.

mod absent;
mod cache_state;
mod change_log;
mod dentry_key;
mod events;
mod invalidation;
mod kernel_notice;
mod lease;
mod length_notice;
mod lengths;
mod listing;
mod local_changes;
mod locator;
mod notice_queue;
mod notices;
mod open_file_state;
mod open_files;
mod own;
mod prefetch;
mod prefetched;
mod recent;
mod replies;
mod scans;
mod search_checks;
mod short_lived;
mod unsearchable;
mod watches;

use std::os::fd::OwnedFd;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use client::{Ancestors, Client, Watcher};
use fuser::{INodeNo, Notifier};
use nonpoison::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::debug;
use types::{InodeId, Name, SNAPSHOT_DIRECTORY};
pub(crate) use write_back::CacheTicket;
use write_back::{Actor, AttributeCache};

use cache_state::CacheState;
pub(crate) use cache_state::WatchedName;
pub(crate) use dentry_key::DentryKey;
use events::listen;
use kernel_notice::KernelNotice;
use lease::LeaseKeeper;
pub(crate) use listing::CompleteListing;
use notices::NoticeSenders;
use watches::yield_idle;

use crate::model::attributes::KernelIds;
use crate::model::users::UserMap;

/// The maximum number of ancestors that are checked for quotas.
const MAX_ANCESTORS: usize = 256;
/// The cache lifetime of unwatched entries, unless `attr_timeout` is shorter.
const SHORT_LIFETIME: Duration = Duration::from_secs(1);

/// Grants cache lifetimes to the kernel, and invalidates its caches when the cluster reports changes.
#[derive(Debug)]
pub(crate) struct Coherence {
    this: Weak<Self>,
    client: Client,
    users: UserMap,
    ids: KernelIds,
    /// The ancestors of the mounted directory, nearest first.
    root_ancestors: Vec<InodeId>,
    long_ttl: Duration,
    short_ttl: Duration,
    /// The lifetime of negative dentries.
    negative_ttl: Duration,
    state: Mutex<CacheState>,
    watcher: Arc<Watcher>,
    /// Notified when a watch request succeeds or fails.
    watch_decided: Notify,
    runtime: tokio::runtime::Handle,
    notifier: OnceLock<Notifier>,
    /// The connection of `notifier`, for the notice that it cannot send.
    connection: OnceLock<OwnedFd>,
    notices: NoticeSenders,
    /// Held from the taking of an event until its notices are queued. It is locked before `state`.
    event_order: Mutex<()>,
    /// Notified at the first use of the caches without a lease.
    lease_wanted: Arc<Notify>,
    _stop: DropGuard,
}

impl Coherence {
    /// Starts listening for changes. Must be called on a runtime.
    pub(crate) fn new(
        client: &Client,
        users: UserMap,
        (ids, root_ancestors): (KernelIds, Vec<InodeId>),
        lifetime: Duration,
    ) -> Arc<Self> {
        let stop = CancellationToken::new();
        let coherence = Arc::new_cyclic(|this| Self {
            this: this.clone(),
            client: client.clone(),
            users,
            ids,
            root_ancestors,
            long_ttl: lifetime,
            short_ttl: lifetime.min(SHORT_LIFETIME),
            negative_ttl: lifetime.min(absent::lifetime(&kernel_release())),
            state: Mutex::default(),
            watcher: Arc::new(client.watcher()),
            watch_decided: Notify::new(),
            runtime: tokio::runtime::Handle::current(),
            notifier: OnceLock::new(),
            connection: OnceLock::new(),
            notices: NoticeSenders::default(),
            event_order: Mutex::default(),
            lease_wanted: Arc::default(),
            _stop: stop.clone().drop_guard(),
        });
        let listener = listen(Arc::downgrade(&coherence), coherence.watcher.clone());
        let yielder = yield_idle(Arc::downgrade(&coherence), coherence.watcher.clone());
        let sweeper = open_files::sweep(Arc::downgrade(&coherence));
        let lease_keeper = LeaseKeeper::new(&coherence).run();
        let needs_lease = coherence.long_ttl > coherence.short_ttl;
        tokio::spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = lease_keeper, if needs_lease => {}
                () = listener => {}
                () = yielder => {}
                () = sweeper => {}
            }
        });
        coherence
    }

    /// Sets the channel for invalidations. Must be called before the first request is served.
    pub(crate) fn set_notifier(&self, notifier: Notifier, connection: OwnedFd) {
        self.connection.get_or_init(|| connection);
        self.notifier.get_or_init(|| notifier);
    }

    /// Locks the state for a request, which counts as a use of the caches. Background work locks `state` directly, so that
    /// an idle mount stops probing.
    fn lock(&self) -> MutexGuard<'_, CacheState> {
        let mut state = self.state.lock();
        if !std::mem::replace(&mut state.is_used, true) && state.has_lease_lapsed {
            self.lease_wanted.notify_one();
        }
        state
    }

    fn actor_for(&self, directory: InodeId) -> Actor {
        self.lock()
            .directory_metadata
            .get(&directory)
            .map(|metadata| self.users.actor_for_directory(metadata.owner))
            .unwrap_or_default()
    }

    /// Returns the client for the mount's own requests about a directory.
    pub(crate) fn client_for(&self, directory: InodeId) -> Client {
        self.actor_for(directory).client(&self.client)
    }

    /// Makes the kernel write back the pages of a file that were changed through a mapping. This also drops the cached
    /// pages.
    pub(crate) async fn write_out_pages(&self, inode: InodeId) {
        let Some(notifier) = self.notifier.get().cloned() else { return };
        let kernel_inode = self.ids.to_kernel(inode);
        // The call blocks until this mount has replied to the writes.
        let written = tokio::task::spawn_blocking(move || notifier.inval_inode(kernel_inode, 0, 0)).await;
        if !matches!(written, Ok(Ok(()))) {
            debug!(%inode, ?written, "the kernel did not write out mapped pages");
        }
    }

    /// Returns whether a name is valid and known not to exist.
    pub(crate) fn is_absent(&self, key: &DentryKey) -> bool {
        let state = self.lock();
        !state.has_lease_lapsed
            && state.own_directories.is_absent(key)
            && Name::new(&key.name).is_ok()
            && key.name != SNAPSHOT_DIRECTORY.as_bytes()
    }

    /// Returns whether a name is known to refer to something other than a directory.
    pub(crate) fn is_file(&self, key: &DentryKey) -> bool {
        self.lock().is_file(key)
    }

    /// Returns the name of a file if its removal would be noticed from now on.
    pub(crate) fn watched_name(&self, inode: InodeId) -> Option<WatchedName> {
        self.lock().watched_name(inode)
    }

    /// Returns whether a file still has that name, and no other client has changed it.
    pub(crate) fn has_kept_name(&self, inode: InodeId, name: WatchedName) -> bool {
        self.lock().has_kept_name(inode, name)
    }

    /// Returns whether there was neither a notification nor a local change of the attributes since `ticket`.
    pub(crate) fn is_unchanged(&self, inode: InodeId, ticket: CacheTicket) -> bool {
        self.lock().is_unchanged(inode, ticket)
    }

    /// Returns whether an inode is known to have neither extended attributes nor access control lists. For an unwatched
    /// inode, that knowledge may be as old as the short lifetime.
    pub(crate) fn has_no_xattrs(&self, inode: InodeId) -> bool {
        let state = self.lock();
        state.has_no_xattrs(inode) || state.no_xattr_cache.contains(inode, Instant::now(), self.short_ttl)
    }

    /// Returns whether a directory is watched and known to have no access ACL. Unlike [`Self::has_no_xattrs`], this
    /// needs no tracked name, which the mounted directory lacks.
    pub(crate) fn has_no_access_acl(&self, directory: InodeId) -> bool {
        let state = self.lock();
        !state.has_lease_lapsed && state.directories.get(&directory).is_some_and(|watch| watch.has_no_access_acl)
    }

    /// Records that the kernel has received a complete listing.
    pub(crate) fn record_listing(&self, directory: InodeId, listing: CompleteListing) {
        let mut state = self.lock();
        if listing.is_reusable() {
            state.record_listing(directory, listing.ticket, listing.since, listing.entries);
        } else if let Some(watch) = state.directories.get_mut(&directory) {
            watch.listing = None;
        }
    }

    /// Returns the time since which the kernel has had the attributes of all `names`, or `None` if it lacks any.
    pub(crate) fn cached_since<'a>(
        &self,
        directory: InodeId,
        names: impl Iterator<Item = &'a [u8]>,
    ) -> Option<Instant> {
        self.lock().cached_since(directory, names, Instant::now())
    }

    /// Returns whether the kernel may reuse its listing of a directory. It expires before the attributes of its
    /// entries: a cached listing does not refresh them, so they would be requested one by one.
    pub(crate) fn is_listed(&self, directory: InodeId) -> bool {
        let since = Instant::now().checked_sub(self.long_ttl - self.long_ttl / 4);
        since.is_some_and(|since| self.lock().is_listed(directory, since))
    }

    /// Subtracts `lookups` from the count of an inode. Returns whether the kernel still holds it.
    pub(crate) fn forget(&self, inode: INodeNo, lookups: u64) -> bool {
        let mut state = self.state.lock();
        let inode = self.ids.to_inode(inode);
        state.forget(inode, lookups);
        state.lookups.contains_key(&inode)
    }

    /// Returns whether the kernel holds an inode, for example as an open file or a working directory.
    pub(crate) fn is_held(&self, inode: InodeId) -> bool {
        self.lock().lookups.contains_key(&inode)
    }

    /// Returns the parent directory of an inode that the kernel holds, if it is known.
    pub(crate) fn parent(&self, inode: InodeId) -> Option<InodeId> {
        self.lock().parent(inode)
    }

    /// Returns an inode and its known ancestors, nearest first, including the ancestors of the mounted directory.
    pub(crate) fn ancestry(&self, inode: InodeId) -> Vec<InodeId> {
        let state = self.lock();
        let mut ancestry = vec![inode];
        while ancestry.len() < MAX_ANCESTORS
            && let Some(last) = ancestry.last().filter(|last| **last != self.ids.root)
        {
            match state.parent(*last) {
                Some(parent) => ancestry.push(parent),
                None => {
                    let quotas = state.quotas_by_number.get(last).into_iter().flatten();
                    ancestry.extend(quotas.copied().chain([self.ids.root]));
                }
            }
        }
        ancestry.extend(&self.root_ancestors);
        ancestry
    }

    /// Returns the directories in [`Self::ancestry`] that may have a quota.
    pub(crate) fn quota_ancestors(&self, inode: InodeId) -> Vec<InodeId> {
        let ancestry = self.ancestry(inode);
        let state = self.lock();
        let may_have_quota = |directory: &InodeId| match state.directory_metadata.get(directory) {
            Some(metadata) => metadata.has_quota,
            // Quotas are tracked only for the directories that the kernel has looked up by name.
            None => *directory != inode || inode == self.ids.root,
        };
        ancestry.into_iter().filter(may_have_quota).collect()
    }

    /// Counts a reply without a name, after which the kernel holds the inode.
    pub(crate) fn count_lookup(&self, inode: InodeId, ancestors: Option<Ancestors>) {
        let mut state = self.lock();
        *state.lookups.entry(inode).or_default() += 1;
        if let Some(ancestors) = ancestors.filter(|ancestors| !ancestors.with_quota.is_empty()) {
            state.quotas_by_number.insert(inode, ancestors.with_quota);
        }
    }

    /// Invalidates the attributes and pages of a file. The pages are dropped after the requests in progress have been
    /// answered.
    pub(crate) fn invalidate_pages(&self, inode: InodeId) {
        self.invalidate_attributes(inode);
        self.notify([KernelNotice::Pages(inode)]);
    }

    /// Invalidates attributes synchronously. Unlike for names and pages, this waits for no request.
    pub(crate) fn invalidate_kernel_attributes(&self, inodes: impl IntoIterator<Item = InodeId>) {
        let Some(notifier) = self.notifier.get() else { return };
        for inode in inodes {
            if let Err(error) = notifier.inval_inode(self.ids.to_kernel(inode), -1, 0) {
                // The file system is unmounted.
                debug!(%inode, %error, "cannot invalidate attributes in the kernel");
                return;
            }
        }
    }

    fn unwatch(&self, inode: InodeId) {
        let watcher = self.watcher.clone();
        self.runtime.spawn(async move {
            if let Err(error) = watcher.unwatch(inode).await {
                debug!(%inode, %error, "cannot end a watch");
            }
        });
    }
}

impl AttributeCache for Coherence {
    fn ticket(&self) -> CacheTicket {
        CacheTicket(self.lock().clock)
    }

    fn is_fresh(&self, inode: InodeId, ticket: CacheTicket) -> bool {
        self.lock().is_fresh(inode, ticket)
    }

    fn is_outdated(&self, inode: InodeId, ticket: CacheTicket) -> bool {
        self.lock().is_outdated(inode, ticket)
    }

    fn unwatched_lifetime(&self) -> Duration {
        self.short_ttl
    }

    fn invalidate_attributes(&self, inode: InodeId) {
        self.record_use(inode);
        self.invalidate_kernel_attributes([inode]);
    }
}

/// Returns the kernel's release, or an empty string if it is unknown.
fn kernel_release() -> String {
    std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default()
}
