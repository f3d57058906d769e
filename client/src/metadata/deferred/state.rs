//! Keeps the cache and the queue consistent. This module does no IO.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use tokio::time::Instant;
use types::deferred::LIFETIME;
use types::{Code, InodeId, SessionId, Timestamp};

use super::access_times::{self, AppliedReads};
use super::cache::{CacheMiss, CachedContent, Delegation, DelegationCache, LocalCaller, require};
use super::changes::{ChangeEffects, LocalChange};
use super::directory::{CachedDirectory, Dentry};
use super::footprint::{CacheTarget, CommandLog, CommandTicket, Touch};
use super::queries;
use super::queue::{DeferredItem, DeferredQueue};
use super::reservation::InodeReservation;
use super::siblings::SiblingOrder;
use crate::metadata::{Scope, SessionReply};
use crate::model::error::Fault;

/// The minimum time between two requests for a delegation that was not granted.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// The maximum number of delegations held at a time. The namenodes allow more.
const MAX_DELEGATIONS: usize = 384;
/// The size at which the cache is trimmed. If more than half of it remains, all delegations are returned.
const CACHE_BYTES: usize = 128 << 20;

#[derive(Debug, Default)]
pub(super) struct DeferralState {
    cache: DelegationCache,
    pub(super) queue: DeferredQueue,
    pub(super) reservation: InodeReservation,
    pub(super) siblings: SiblingOrder,
    commands: CommandLog,
    /// The number up to which queued items may concern inodes that are not cached.
    eviction_barrier: u64,
    /// The queue number of the latest change of directory permissions, keyed by the uid of the delegation holder, whom
    /// it does not affect.
    permission_barriers: HashMap<u32, u64>,
    /// The time of the last request for each delegation that has not been granted.
    request_times: HashMap<InodeId, Instant>,
    /// Whether the client may act as the superuser.
    is_root: bool,
}

impl DeferralState {
    pub(super) fn new(is_root: bool) -> Self {
        Self { is_root, ..Self::default() }
    }

    /// Answers an operation locally. `committed_key` is the encryption key of its blocks, or empty.
    pub(super) fn serve_locally(
        &mut self,
        op: &Op,
        scope: Scope,
        principal: &Arc<v1::Principal>,
        committed_key: &str,
        now: (Instant, Timestamp),
    ) -> Result<Result<SessionReply, Fault>, CacheMiss> {
        let (target, changes_name) = target_of(op).ok_or(CacheMiss::Unsupported)?;
        // A delegation also keeps the path of its directory from changing.
        let is_outer_lookup = matches!(op, Op::Stat(_)) && !self.cache.nodes.contains_key(&target.base());
        let named_root = is_outer_lookup.then(|| self.cache.root_at(&target)).flatten();
        let target = named_root.map_or(target, CacheTarget::Inode);
        let Some(root) = self.root_of(target.base(), now.0) else {
            return Err(match target {
                _ if changes_name => CacheMiss::Delegation(target.base()),
                CacheTarget::Inode(inode) if is_small_change(op) => CacheMiss::Location(inode),
                _ => CacheMiss::Unsupported,
            });
        };
        let session = self.cache.delegations[&root].session;
        require(self.cache.delegations[&root].serves(principal, self.is_root))?;
        require(matches!(scope, Scope::Read | Scope::Update) || scope == Scope::Lease(session))?;
        let reply = match op {
            Op::Watch(_) => {
                require(!self.queue.is_full() && self.cache.directory(target.base()).is_some())?;
                self.queue.push(session, DeferredItem::Watch(target.base(), principal.clone()));
                Ok(Reply::Done(v1::Done {}))
            }
            _ if scope == Scope::Read => {
                queries::serve_locally(&self.cache, (root, LocalCaller(principal.uid)), op, &target)?
            }
            _ if self.queue.is_full() => return Err(CacheMiss::QueueFull { oldest: self.queue.completed() + 1 }),
            _ => Ok(self.defer(op, (root, session), principal, committed_key, now)?),
        };
        Ok(reply.map(|reply| (reply, session)))
    }

    /// Returns the delegation that covers an inode, if it has not expired.
    fn root_of(&mut self, inode: InodeId, now: Instant) -> Option<InodeId> {
        let root = self.cache.nodes.get(&inode)?.root;
        if now < self.cache.delegations[&root].expires {
            return Some(root);
        }
        self.expire(now);
        None
    }

    fn defer(
        &mut self,
        op: &Op,
        (root, session): (InodeId, SessionId),
        principal: &v1::Principal,
        committed_key: &str,
        now: (Instant, Timestamp),
    ) -> Result<Reply, CacheMiss> {
        let time = self.reservation.time(now);
        let next_inode = self.reservation.next_inode();
        let cache = &mut self.cache;
        let caller = LocalCaller(principal.uid);
        let mut local =
            LocalChange { cache, root, caller, time, next_inode, committed_key, effects: ChangeEffects::default() };
        let reply = local.apply(op)?;
        let mut effects = local.effects;
        let inode = effects.created.inspect(|inode| self.reservation.take(*inode)).map(InodeId::get);
        let kind = effects.replacement.take().or_else(|| Some(op.clone()));
        let op = Some(v1::Op { principal: Some(principal.clone()), kind, ..Default::default() });
        let change = v1::DeferredChange { directory: root.get(), time, inode, op };
        let moved_directory = effects.moved_directory;
        let sequence = self.queue.last() + 1;
        for inode in &effects.changed {
            self.cache.nodes.entry(*inode).and_modify(|node| node.last_change = sequence);
        }
        self.cache.delegations.entry(root).and_modify(|delegation| delegation.last_change = sequence);
        if effects.changes_rights {
            self.permission_barriers.retain(|_, sequence| *sequence > self.queue.completed());
            self.permission_barriers.insert(self.cache.delegations[&root].principal.uid, sequence);
        }
        self.queue.push(session, DeferredItem::Change(Box::new((change, effects))));
        self.queue_returns();
        if let Some(directory) = moved_directory {
            // A grant in flight may have the old path.
            self.touch(Touch::Path(directory));
        }
        Ok(reply)
    }

    /// Returns the queue number that a direct query must wait for, and its ticket.
    pub(super) fn begin_query(
        &mut self,
        query: &Op,
        target: Option<&CacheTarget>,
        principal: &v1::Principal,
    ) -> (u64, CommandTicket) {
        let visibility_barrier = match target.map(|target| (target, self.cache.nodes.get(&target.base()))) {
            Some((CacheTarget::Inode(_), Some(node))) if !matches!(node.body, CachedContent::Directory(_)) => {
                node.last_change
            }
            Some((CacheTarget::Inode(inode), _)) if matches!(query, Op::List(_)) && !self.queue.removes(*inode) => {
                self.cache.last_change_in(*inode)
            }
            Some((target, _)) if !self.depends_on_queue(query, target) => 0,
            _ => self.queue.last(),
        };
        let is_affected = |holder: u32| principal.uid != holder && !(principal.uid == 0 && self.is_root);
        let barriers =
            self.permission_barriers.iter().filter(|(holder, _)| is_affected(**holder)).map(|(_, sequence)| *sequence);
        (barriers.fold(visibility_barrier.max(self.eviction_barrier), u64::max), self.commands.ticket())
    }

    /// Returns whether a target is a name in a covered directory, of which the cache knows nothing.
    pub(super) fn is_unknown_name(&self, target: &CacheTarget) -> bool {
        let CacheTarget::Name(directory, name) = target else { return false };
        self.cache.directory(*directory).is_some_and(|directory| directory.get(name) == Dentry::Unknown)
    }

    /// Returns whether a directory is being read in pages.
    pub(super) fn is_listing(&self, directory: InodeId) -> bool {
        self.cache.directory(directory).is_some_and(CachedDirectory::is_listing)
    }

    /// See [`CachedDirectory::count_miss`].
    pub(super) fn count_miss(&mut self, directory: InodeId) -> Option<Vec<u8>> {
        self.cache.directory_mut(directory)?.count_miss()
    }

    fn depends_on_queue(&self, query: &Op, target: &CacheTarget) -> bool {
        let base = target.base();
        let is_listing = matches!(query, Op::List(_));
        let is_visible = |entry: &v1::Where| match target {
            CacheTarget::Inode(_) => false,
            CacheTarget::Name(_, name) => is_listing || entry.base == base.get() && entry.path == *name,
        };
        let is_untouched = matches!((target, self.cache.directory(base)), (CacheTarget::Name(_, name), Some(directory))
            if directory.parent.is_none() && directory.get(name) == Dentry::Unknown);
        self.cache.nodes.contains_key(&base) && !is_untouched
            || self.queue.removes(base)
            || self.cache.delegations.values().filter_map(|delegation| delegation.grant.path.first()).any(is_visible)
    }

    /// Fills the cache from the answer to a direct query.
    pub(super) fn record_reply(
        &mut self,
        start_ticket: CommandTicket,
        query: &Op,
        target: &CacheTarget,
        result: &Result<SessionReply, Fault>,
    ) {
        if let Ok((Reply::Listing(page), _)) = result {
            self.siblings.record_page(page);
        }
        let Some(node) = self.cache.nodes.get(&target.base()) else { return };
        if self.cache.delegations[&node.root].since > start_ticket {
            return;
        }
        let uncertain_inodes = &access_times::uncertain_access_times(self.commands.touched_since(start_ticket));
        match (query, target, result.as_ref().map(|(reply, _)| reply)) {
            (Op::Stat(_), _, Ok(Reply::Attributes(attributes))) => {
                self.record_lookup(target, Some(attributes), uncertain_inodes)
            }
            (Op::Stat(_), _, Err(fault)) if fault.code() == Code::NotFound => {
                self.record_lookup(target, None, uncertain_inodes)
            }
            (Op::Open(open), CacheTarget::Inode(inode), Ok(Reply::Opened(opened))) => {
                self.record_lookup(target, opened.attributes.as_ref(), uncertain_inodes);
                self.cache.cache_content(*inode, open.offset, opened);
            }
            (Op::List(list), CacheTarget::Inode(inode), Ok(Reply::Listing(page))) => {
                for entry in &page.entries {
                    self.record_lookup(
                        &CacheTarget::Name(*inode, entry.name.clone()),
                        entry.attributes.as_ref(),
                        uncertain_inodes,
                    );
                }
                if let Some(directory) = self.cache.directory_mut(*inode) {
                    let last = page.entries.last().map_or(&list.after, |entry| &entry.name);
                    directory.record_page(&list.after, last, page.more);
                }
            }
            _ => return,
        }
        self.forget_since(start_ticket);
    }

    /// Caches the result of a lookup. The access times of `uncertain_inodes` may be outdated.
    fn record_lookup(
        &mut self,
        target: &CacheTarget,
        attributes: Option<&v1::Attributes>,
        uncertain_inodes: &HashSet<InodeId>,
    ) {
        self.reservation.observe(attributes.map_or(0, |attributes| attributes.ctime));
        let is_unknown = |inode: &InodeId| self.cache.nodes.get(inode).is_none_or(|node| node.attributes.is_none());
        let stale_inode = attributes
            .map(|attributes| InodeId::new(attributes.inode))
            .filter(|inode| uncertain_inodes.contains(inode) && is_unknown(inode));
        self.cache.record_reply(target, attributes);
        if let Some(inode) = stale_inode {
            self.cache.forget(&Touch::Times(inode));
        }
    }

    /// Applies a completed `NoteReads` command. `reader` is its principal, if it succeeded. `barrier` is the queue
    /// number that it waited for, and `clock_floor` a lower bound of the cluster's clock when it was sent.
    pub(super) fn note_reads(
        &mut self,
        reads: &[v1::NotedRead],
        reader: Option<&Arc<v1::Principal>>,
        (barrier, clock_floor): (u64, Option<i64>),
    ) {
        let is_root = self.is_root;
        let applied =
            reader.zip(clock_floor).map(|(reader, clock_floor)| AppliedReads { reader, is_root, barrier, clock_floor });
        self.cache.note_reads(reads, applied.as_ref());
    }

    /// Invalidates everything that commands have touched since `ticket` (invariant 3).
    fn forget_since(&mut self, ticket: CommandTicket) {
        self.commands.touched_since(ticket).for_each(|touch| self.cache.forget(touch));
        self.queue_returns();
    }

    /// Queues the return of evicted delegations after their changes (invariant 4).
    fn queue_returns(&mut self) {
        let evictions = std::mem::take(&mut self.cache.evictions);
        for (directory, session) in evictions.delegations {
            self.queue.push(session, DeferredItem::Return(directory));
        }
        if evictions.any {
            self.eviction_barrier = self.queue.last();
        }
    }

    /// Invalidates what a direct command touches. Returns the queue number that it must wait for, and its ticket.
    pub(super) fn begin_command(&mut self, touches: Vec<Touch>) -> (u64, CommandTicket) {
        touches.iter().for_each(|touch| self.cache.forget(touch));
        self.queue_returns();
        (self.queue.last(), self.commands.begin(touches))
    }

    /// Ends a direct command. An undecided one may still take effect later, so it invalidates everything.
    pub(super) fn end_command(&mut self, ticket: CommandTicket, is_decided: bool) {
        self.commands.end(ticket);
        if !is_decided {
            self.touch(Touch::Everything);
        }
    }

    /// Invalidates a part of the cache, including in replies that are in flight.
    pub(super) fn touch(&mut self, touch: Touch) {
        let (_, ticket) = self.begin_command(vec![touch]);
        self.commands.end(ticket);
    }

    /// Starts a request for a delegation like [`Self::begin_query`], and also returns the siblings to request with it.
    /// Returns `None` if it should not be requested now.
    pub(super) fn begin_acquire(
        &mut self,
        directory: InodeId,
        change: &Op,
        now: Instant,
    ) -> Option<(Vec<InodeId>, (u64, CommandTicket))> {
        if !self.admit_request(directory, now) {
            return None;
        }
        let mut siblings = self.siblings.ahead_of(directory, change, now);
        siblings.retain(|sibling| self.admit_request(*sibling, now));
        // The ticket follows all their touches, or one grant would evict another.
        Some((siblings, (self.eviction_barrier, self.commands.ticket())))
    }

    /// Records a request for a delegation, unless it is useless or too early.
    fn admit_request(&mut self, directory: InodeId, now: Instant) -> bool {
        self.request_times.retain(|_, requested_at| now < *requested_at + RETRY_INTERVAL);
        let is_known = self.request_times.contains_key(&directory) || self.cache.nodes.contains_key(&directory);
        if directory == InodeId::ROOT
            || is_known
            || self.queue.removes(directory)
            || self.request_times.len() >= MAX_DELEGATIONS
        {
            return false;
        }
        self.request_times.insert(directory, now);
        // A late reply to an earlier request must be ignored.
        self.touch(Touch::Delegation(directory));
        true
    }

    pub(super) fn record_grant(
        &mut self,
        start_ticket: CommandTicket,
        directory: InodeId,
        mut grant: v1::Grant,
        (session, principal): (SessionId, Arc<v1::Principal>),
        round_trip: Range<Instant>,
    ) {
        // Ignoring a grant is safe: the leader recalls it as soon as another client needs the directory.
        let ending_touches = [Touch::Delegation(directory), Touch::Everything];
        let is_overtaken = self.commands.touched_since(start_ticket).any(|touch| ending_touches.contains(touch));
        let Some(attributes) =
            grant.attributes.take().filter(|attributes| attributes.inode == directory.get() && !is_overtaken)
        else {
            return;
        };
        self.request_times.remove(&directory);
        let expires = round_trip.start + LIFETIME;
        self.reservation.update(grant.reservation.take(), round_trip);
        self.cache.end_delegations(|delegation| delegation.session != session);
        let delegation =
            Delegation { session, principal, grant, since: self.commands.ticket(), expires, bytes: 0, last_change: 0 };
        self.cache.delegations.insert(directory, delegation);
        let body = CachedContent::Directory(CachedDirectory::new(None, attributes.usage.map(|usage| usage.entries)));
        self.cache.insert(directory, attributes, body);
        if access_times::uncertain_access_times(self.commands.touched_since(start_ticket)).contains(&directory) {
            self.cache.forget(&Touch::Times(directory));
        }
        self.forget_since(start_ticket);
    }

    /// Queues the immediate return of a delegation, whether or not its grant has arrived.
    pub(super) fn recall(&mut self, directory: InodeId, session: SessionId) {
        if !self.cache.delegations.contains_key(&directory) {
            self.queue.push(session, DeferredItem::Return(directory));
            self.eviction_barrier = self.queue.last();
        }
        self.touch(Touch::Delegation(directory));
        self.queue.expedite(self.queue.last());
    }

    /// Extends a delegation that the cluster has confirmed. Its lifetime counts from `sent_at`, the start of the
    /// request.
    pub(super) fn confirm(&mut self, directory: InodeId, sent_at: Instant) {
        self.cache.delegations.entry(directory).and_modify(|delegation| delegation.expires = sent_at + LIFETIME);
    }

    /// Ends the delegations that have expired or exceed a limit. Returns the time at which the next one expires.
    pub(super) fn expire(&mut self, now: Instant) -> Option<Instant> {
        if self.cache.bytes() > CACHE_BYTES {
            self.cache.trim(self.commands.ticket());
            let is_too_large = self.cache.bytes() > CACHE_BYTES / 2;
            self.cache.end_delegations(|_| is_too_large);
        }
        let mut expiries: Vec<_> = self.cache.delegations.values().map(|delegation| delegation.expires).collect();
        let last_excess = expiries.len().checked_sub(MAX_DELEGATIONS + 1);
        let cutoff = last_excess.map_or(now, |index| now.max(*expiries.select_nth_unstable(index).1));
        self.cache.end_delegations(|delegation| delegation.expires <= cutoff);
        self.queue_returns();
        self.cache.delegations.values().map(|delegation| delegation.expires).min()
    }
}

/// Returns whether a change of an inode is likely to be deferred once its directory is delegated.
fn is_small_change(op: &Op) -> bool {
    match op {
        Op::SetAttr(op) => op.replication.is_none(),
        Op::SetXattr(op) => op.name == b"system.posix_acl_access",
        Op::WriteExtents(op) => op.blocks.is_empty() && op.edits.len() == 1,
        Op::Truncate(op) => op.length == 0,
        _ => false,
    }
}

/// Returns the target of an operation that may be local, and whether it changes the names of that one directory.
fn target_of(op: &Op) -> Option<(CacheTarget, bool)> {
    let (place, changes_name) = match op {
        Op::Watch(watch) => return Some((CacheTarget::Inode(InodeId::new(watch.inode)), false)),
        Op::Mkdir(v1::Mkdir { place, .. })
        | Op::MakeSymlink(v1::MakeSymlink { place, .. })
        | Op::Delete(v1::Delete { place, .. }) => (place, true),
        Op::OpenHandle(open) => (&open.place, open.create.is_some()),
        Op::Rename(v1::Rename { from, to, .. }) => (from, from.as_ref()?.base == to.as_ref()?.base),
        Op::Link(v1::Link { to: place, .. })
        | Op::SetAttr(v1::SetAttr { place, .. })
        | Op::SetXattr(v1::SetXattr { place, .. })
        | Op::RemoveXattr(v1::RemoveXattr { place, .. })
        | Op::WriteExtents(v1::WriteExtents { place, .. })
        | Op::Truncate(v1::Truncate { place, .. })
        | Op::Stat(v1::Stat { place, .. })
        | Op::List(v1::List { place, .. })
        | Op::Open(v1::Open { place, .. })
        | Op::GetXattr(v1::GetXattr { place, .. })
        | Op::ListXattrs(v1::ListXattrs { place }) => (place, false),
        _ => return None,
    };
    Some((CacheTarget::from_place(place.as_ref()?)?, changes_name))
}
