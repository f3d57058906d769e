//! Watches the directories in use, and stops watching idle directories.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use client::Watcher;
use types::InodeId;
use write_back::Actor;

use super::cache_state::{CacheState, WatchedDirectory};
use super::kernel_notice::KernelNotice;
use super::{CacheTicket, Coherence, SHORT_LIFETIME};

/// The maximum number of watched directories. It is below the namenode's limit for one client.
const MAX_WATCHES: usize = 1 << 14;
/// An eviction frees [`MAX_WATCHES`] divided by this number.
const EVICTION_DIVISOR: usize = 32;
/// The time after its last use for which a directory is not evicted.
const MIN_IDLE_TIME: Duration = Duration::from_secs(10);
/// The delay before a refused watch is requested again.
const RETRY_DELAY: Duration = Duration::from_secs(10);

impl Coherence {
    /// Returns a ticket for a request about an entry of `directory`, and starts watching it.
    pub(crate) fn watch_and_ticket(self: &Arc<Self>, directory: InodeId) -> CacheTicket {
        let mut state = self.lock();
        let ticket = CacheTicket(state.clock);
        self.ensure_watch(&mut state, directory);
        ticket
    }

    /// Like [`Self::watch_and_ticket`], but waits for the result of the watch request, so that a whole listing can be
    /// cached.
    pub(crate) async fn listing_ticket(self: &Arc<Self>, directory: InodeId) -> CacheTicket {
        self.watch_and_ticket(directory);
        self.ticket_after_watch(directory).await
    }

    /// Watches a directory that no program has used yet, and returns a ticket if that succeeds. It counts as idle, so
    /// another mount can get its delegation at once.
    pub(crate) async fn watch_ahead(self: &Arc<Self>, directory: InodeId) -> Option<CacheTicket> {
        {
            let mut state = self.lock();
            if !state.directories.contains_key(&directory) {
                self.ensure_watch(&mut state, directory);
                let watch_state = state.directories.get_mut(&directory)?;
                watch_state.last_used = watch_state.last_used.checked_sub(MIN_IDLE_TIME)?;
            }
        }
        let ticket = self.ticket_after_watch(directory).await;
        self.lock().is_current(directory, ticket).then_some(ticket)
    }

    /// Waits until the watch request of a directory has succeeded or failed, and returns a ticket.
    async fn ticket_after_watch(&self, directory: InodeId) -> CacheTicket {
        loop {
            // Subscribe before checking, so that no wakeup is missed.
            let watch_decided = self.watch_decided.notified();
            {
                let state = self.lock();
                if state.directories.get(&directory).is_none_or(WatchedDirectory::is_decided) {
                    return CacheTicket(state.clock);
                }
            }
            watch_decided.await;
        }
    }

    /// Marks a directory as used, and requests its watch in the background if it has none.
    pub(super) fn ensure_watch(self: &Arc<Self>, state: &mut CacheState, directory: InodeId) {
        if self.long_ttl <= self.short_ttl {
            return;
        }
        let now = Instant::now();
        if let Some(watch_state) = state.directories.get_mut(&directory) {
            watch_state.last_used = now;
            match watch_state.refused_at {
                Some(refused_at) if now.duration_since(refused_at) >= RETRY_DELAY => watch_state.refused_at = None,
                _ => return,
            }
        } else {
            if state.directories.len() >= MAX_WATCHES {
                self.evict_idle(state, now);
            }
            if state.directories.len() >= MAX_WATCHES {
                return;
            }
            state.directories.insert(directory, WatchedDirectory::new(now));
        }
        let coherence = Arc::downgrade(self);
        self.runtime.spawn(async move {
            let Some(coherence) = coherence.upgrade() else { return };
            let result = coherence.watch_as(directory, &coherence.actor_for(directory)).await;
            let (ticket, needs_listing) = {
                let mut state = coherence.lock();
                state.record_watch(directory, result);
                coherence.watch_decided.notify_waiters();
                (CacheTicket(state.clock), state.own_directories.needs_listing(directory))
            };
            if needs_listing {
                let listing = coherence.client_for(directory).list_page(directory, &[]).await;
                coherence.lock().complete_own_directory(directory, ticket, listing);
            }
        });
    }

    /// Requests the watch of a file or directory with the rights of `actor`.
    pub(super) async fn watch_as(&self, inode: InodeId, actor: &Actor) -> Result<(), client::Error> {
        match actor.user() {
            Some(user) => self.watcher.watch_as(inode, user).await,
            None => self.watcher.watch(inode).await,
        }
    }

    /// Evicts the least recently used idle directories, until a fixed share of the watches is free.
    fn evict_idle(&self, state: &mut CacheState, now: Instant) {
        if state.full_until.is_some_and(|until| now < until) {
            return;
        }
        let mut idle_directories: Vec<(Instant, InodeId)> = state
            .directories
            .iter()
            .filter(|(_, watch_state)| is_idle(watch_state, now))
            .map(|(inode, watch_state)| (watch_state.last_used, *inode))
            .collect();
        idle_directories.sort_unstable_by_key(|(last_used, _)| *last_used);
        if idle_directories.is_empty() {
            state.full_until = Some(now + SHORT_LIFETIME);
        }
        for (_, directory) in idle_directories {
            if state.directories.len() <= MAX_WATCHES - MAX_WATCHES / EVICTION_DIVISOR {
                return;
            }
            self.end_watch(state, directory);
        }
    }

    fn end_watch(&self, state: &mut CacheState, directory: InodeId) {
        let mut invalidations = state.end_watch(directory);
        invalidations.names.push(KernelNotice::Unwatch(directory));
        self.invalidate_kernel_attributes(invalidations.attributes);
        self.notify(invalidations.names);
    }
}

/// Ends the watches of idle directories whose delegation another mount requests.
pub(super) async fn yield_idle(coherence: Weak<Coherence>, watcher: Arc<Watcher>) {
    loop {
        let directory = watcher.wanted().await;
        let Some(coherence) = coherence.upgrade() else { return };
        let mut state = coherence.state.lock();
        if state.directories.get(&directory).is_some_and(|watch_state| is_idle(watch_state, Instant::now())) {
            coherence.end_watch(&mut state, directory);
        }
    }
}

fn is_idle(directory: &WatchedDirectory, now: Instant) -> bool {
    now.duration_since(directory.last_used) >= MIN_IDLE_TIME && directory.since.is_some()
}
