//! Chooses the cache lifetime of each reply, and records what the kernel may then cache.

use std::sync::Arc;
use std::time::{Duration, Instant};

use client::{Attributes, Kind};
use nonpoison::MutexGuard;
use types::InodeId;

use super::cache_state::CacheState;
use super::short_lived::ShortLivedEntry;
use super::{CacheTicket, Coherence, DentryKey};

/// The time by which the kernel may exceed a lifetime: it counts from its receipt of the reply, in timer ticks.
const EXPIRY_MARGIN: Duration = Duration::from_millis(100);

/// The times for which the kernel may cache the parts of a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Lifetimes {
    pub(crate) name: Duration,
    pub(crate) attributes: Duration,
}

impl Coherence {
    /// Calls `reply` with the lifetimes of an entry, under the lock (invariant 3).
    pub(crate) fn reply_entry(
        self: &Arc<Self>,
        ticket: CacheTicket,
        key: &DentryKey,
        attributes: &Attributes,
        reply: impl FnOnce(Lifetimes),
    ) {
        let mut state = self.lock();
        if attributes.kind == Kind::Directory {
            self.ensure_watch(&mut state, attributes.inode);
        }
        self.evict_names(&mut state);
        reply(match state.grant(ticket, key, attributes, Instant::now()) {
            (true, true) => Lifetimes { name: self.long_ttl, attributes: self.long_ttl },
            (true, false) => Lifetimes {
                name: self.long_ttl,
                attributes: self.grant_short(&mut state, ticket, attributes.inode, None),
            },
            (false, _) => {
                let lifetime = self.grant_short(&mut state, ticket, attributes.inode, Some(key.clone()));
                Lifetimes { name: lifetime, attributes: lifetime }
            }
        });
    }

    /// Calls `reply` with the lifetime of a negative dentry, or with `None` if the kernel must not cache it.
    pub(crate) fn reply_absent(&self, ticket: CacheTicket, key: &DentryKey, reply: impl FnOnce(Option<Duration>)) {
        let mut state = self.lock();
        let now = Instant::now();
        let lifetime = self.negative_ttl;
        let is_long_lived = self.long_ttl > self.short_ttl && state.grant_absence(ticket, key, now, now + lifetime);
        reply(is_long_lived.then_some(lifetime));
    }

    /// Calls `reply` to send entries of one directory that were all requested at `ticket`, and were then kept for
    /// `age`.
    pub(crate) fn reply_entries(
        &self,
        (ticket, age): (CacheTicket, Duration),
        directory: InodeId,
        reply: impl FnOnce(PendingReply<'_>),
    ) {
        let mut state = self.lock();
        let now = Instant::now();
        self.evict_names(&mut state);
        reply(PendingReply { coherence: self, state, ticket, age, directory, now });
    }

    /// Calls `reply` with the lifetime of attributes that `thread` requested at `ticket`.
    pub(crate) fn reply_attributes(
        self: &Arc<Self>,
        (thread, ticket): (u32, CacheTicket),
        attributes: &Attributes,
        reply: impl FnOnce(Duration),
    ) {
        let mut state = self.lock();
        state.count_attribute_request(attributes.inode, thread);
        if attributes.kind == Kind::Directory {
            self.ensure_watch(&mut state, attributes.inode);
            if let Some(metadata) = state.directory_metadata.get_mut(&attributes.inode) {
                metadata.has_quota = attributes.quota.is_some();
                metadata.owner = (attributes.uid, attributes.gid);
            }
        }
        let is_long_lived = state.grant_attributes(ticket, attributes, Instant::now());
        reply(if is_long_lived { self.long_ttl } else { self.grant_short(&mut state, ticket, attributes.inode, None) });
    }

    /// Calls `reply` with whether the kernel may keep its cached pages of a file that is being opened.
    pub(crate) fn reply_opened(&self, inode: InodeId, ticket: CacheTicket, reply: impl FnOnce(bool)) {
        let mut state = self.lock();
        if !state.lookups.contains_key(&inode) {
            // The kernel got this inode from a predecessor, and has missed all changes since.
            self.invalidate_kernel_attributes([inode]);
        }
        let is_fresh = state.is_fresh(inode, ticket);
        let has_pages = match state.nodes.get_mut(&inode) {
            Some(node) if is_fresh => std::mem::replace(&mut node.pages, true),
            Some(_) | None => false,
        };
        reply(has_pages);
    }

    /// Returns the lifetime of unwatched attributes and of their name, and records them for the next lock grant
    /// (invariant 9).
    fn grant_short(
        &self,
        state: &mut CacheState,
        ticket: CacheTicket,
        inode: InodeId,
        name: Option<DentryKey>,
    ) -> Duration {
        if self.short_ttl.is_zero() || ticket.0 < state.last_lock_grant || state.is_length_unconfirmed(inode) {
            return Duration::ZERO;
        }
        let now = Instant::now();
        state
            .short_lived
            .insert(ShortLivedEntry { inode, name, expires_at: now + self.short_ttl + EXPIRY_MARGIN }, now);
        self.short_ttl
    }

    fn evict_names(&self, state: &mut CacheState) {
        let notices = state.evict_oldest();
        if !notices.is_empty() {
            self.notify(notices);
        }
    }
}

/// A `readdirplus` reply under construction. It holds the lock (invariant 3).
#[derive(Debug)]
pub(crate) struct PendingReply<'a> {
    coherence: &'a Coherence,
    state: MutexGuard<'a, CacheState>,
    ticket: CacheTicket,
    age: Duration,
    directory: InodeId,
    now: Instant,
}

impl PendingReply<'_> {
    /// Records an entry of the reply, and returns its lifetime. `next_sibling` is the next entry of the same kind.
    pub(crate) fn entry(&mut self, name: &[u8], attributes: &Attributes, next_sibling: Option<InodeId>) -> Duration {
        let key = DentryKey { directory: self.directory, name: name.to_vec() };
        let (is_tracked, is_long_lived) = self.state.grant(self.ticket, &key, attributes, self.now);
        if let Some(node) = self.state.nodes.get_mut(&attributes.inode).filter(|_| is_tracked) {
            node.next_sibling = next_sibling;
        }
        // A program that has removed a file must not find it again.
        if self.state.has_moved(self.directory, self.ticket) {
            Duration::ZERO
        } else if is_long_lived {
            self.coherence.long_ttl
        } else {
            let name = (!is_tracked).then_some(key);
            self.coherence.grant_short(&mut self.state, self.ticket, attributes.inode, name).saturating_sub(self.age)
        }
    }

    /// Reverts the lookup count of an entry that did not fit into the reply.
    pub(crate) fn revert_entry(&mut self, inode: InodeId) {
        self.state.forget(inode, 1);
    }
}
