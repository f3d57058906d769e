//! A write-back cache of metadata. In a directory that is delegated to the session, a change is acknowledged
//! immediately and committed later.
//!
//! All operations of a client pass through here. An operation that the cache can answer is *local*; any other is
//! *direct*: it goes to a namenode.
//!
//! 1. A local operation gets the reply that a namenode would give, except for the usage of directories.
//! 2. Changes are committed in the order of their replies: a direct command waits for the queue, and so does a query that could see it.
//! 3. The cache invalidates what a direct command touches, and does not refill it from a query that overlaps the
//!    command.
//! 4. A delegation is returned after its changes.
//! 5. If a change is refused, the later changes of its delegation are dropped too. The loss is logged, and reported by
//!    [`Deferral::sync`]. Until then, a file that has lost a change gets no other name.

mod access_times;
mod cache;
mod changes;
pub(crate) mod clock;
mod committer;
mod directory;
mod footprint;
mod lost_files;
mod queries;
mod queue;
mod reservation;
mod siblings;
mod state;

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use futures::future::join_all;
use nonpoison::{Mutex, MutexGuard};
use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use tokio::sync::{Notify, watch};
use tracing::debug;
use types::InodeId;

use super::{Metadata, Scope, SessionReply};
use crate::boxed;
use crate::model::error::Fault;
use crate::model::place::Place;
use crate::model::wire;
use cache::CacheMiss;
use footprint::{CacheTarget, CommandTicket, Footprint};
use state::DeferralState;

/// The number of entries in a page. A directory that fits in one page is read when it is delegated; a larger one is
/// read page by page as lookups miss.
const PAGE_ENTRIES: u32 = 1000;
/// The number of lookups per read-ahead of entries, in a directory that is too long to be read completely.
const LOOKUPS_PER_READ_AHEAD: u32 = 32;
/// The maximum number of cache misses of one change. A rename needs the most: the delegation, queue space, and two each
/// of directories, names and files.
const MAX_MISSES: usize = 8;
/// The longest wait for delegations that are requested ahead. Another client may be slow to return one.
const AHEAD_TIMEOUT: Duration = Duration::from_millis(500);

/// The function that was passed to [`Client::set_inode_locator`](crate::Client::set_inode_locator).
///
/// Its answers are only hints, so its state after a panic does not matter, and `Client` stays unwind safe.
struct InodeLocator(AssertUnwindSafe<Box<LocateFn>>);

type LocateFn = dyn Fn(InodeId) -> Option<Place> + Send + Sync;

impl fmt::Debug for InodeLocator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("InodeLocator")
    }
}

/// The cache and the queue of deferred changes, shared by all handles of a client.
#[derive(Debug)]
pub(crate) struct Deferral {
    state: Mutex<DeferralState>,
    /// The principal of operations that do not specify one.
    principal: Arc<v1::Principal>,
    /// Wakes the committer when it may have work earlier than scheduled.
    wake: Notify,
    /// The sequence number up to which all queued items are complete.
    completed: watch::Sender<u64>,
    lookups: AtomicU32,
    locator: OnceLock<InodeLocator>,
}

impl Deferral {
    pub(super) fn new(principal: v1::Principal) -> Self {
        let state = Mutex::new(DeferralState::new(principal.uid == 0));
        Self {
            state,
            principal: Arc::new(principal),
            wake: Notify::new(),
            completed: watch::Sender::new(0),
            lookups: AtomicU32::new(1),
            locator: OnceLock::new(),
        }
    }

    pub(crate) fn set_locator(&self, locate: impl Fn(InodeId) -> Option<Place> + Send + Sync + 'static) {
        self.locator.get_or_init(|| InodeLocator(AssertUnwindSafe(Box::new(locate))));
    }

    pub(crate) fn set_pending_observer(&self, report: impl FnMut(bool) + Send + 'static) {
        self.state().queue.set_observer(Box::new(report));
    }

    fn principal_of<'a>(&'a self, metadata: &'a Metadata) -> &'a Arc<v1::Principal> {
        metadata.principal.as_ref().unwrap_or(&self.principal)
    }

    fn state(&self) -> MutexGuard<'_, DeferralState> {
        self.state.lock()
    }

    /// Changes the state, and wakes the committer if the queue is due earlier afterwards.
    fn update<T>(&self, change: impl FnOnce(&mut DeferralState) -> T) -> T {
        let mut state = self.state();
        let previous_deadline = state.queue.due();
        let result = change(&mut state);
        if state.queue.due() != previous_deadline {
            self.wake.notify_one();
        }
        result
    }

    /// Answers an operation, locally if possible.
    pub(super) async fn call(&self, metadata: &Metadata, op: Op, scope: Scope) -> Result<SessionReply, Fault> {
        let is_conditional = metadata.precondition_for(&op).is_some_and(|shared| shared.get().is_some());
        if is_conditional || metadata.watching().open_blocks.forbids_deferral(&op) {
            return Box::pin(self.call_direct(metadata, op, scope)).await;
        }
        let principal = self.principal_of(metadata);
        let committed_key = metadata.committed_key.as_deref().unwrap_or_default();
        let mut previous_miss = None;
        for _ in 0..MAX_MISSES {
            self.check_sources(metadata, &op).await?;
            let now = (clock::now(), SystemTime::now().into());
            let miss = match self.update(|state| state.serve_locally(&op, scope, principal, committed_key, now)) {
                Ok(reply) => return reply,
                Err(miss) if previous_miss.as_ref() == Some(&miss) => break,
                Err(miss) => miss,
            };
            match &miss {
                CacheMiss::Attributes(CacheTarget::Name(directory, _)) if matches!(op, Op::Stat(_)) => {
                    self.list_next_page(metadata, *directory).await?;
                }
                _ if scope == Scope::Read => break,
                CacheMiss::Unsupported => break,
                CacheMiss::Location(inode) => Box::pin(self.acquire_for(metadata, *inode, &op)).await?,
                CacheMiss::Delegation(directory) => Box::pin(self.acquire(metadata, *directory, &op)).await?,
                CacheMiss::Attributes(target) => self.look_up(metadata, target).await?,
                CacheMiss::Content(inode) => {
                    let place = CacheTarget::Inode(*inode).place();
                    let open = v1::Open { place, length: changes::MAX_DEFERRED_BLOCK, ..Default::default() };
                    self.fetch(metadata, Op::Open(open)).await?;
                }
                CacheMiss::QueueFull { oldest } => self.flush(metadata, *oldest).await?,
            }
            previous_miss = Some(miss);
        }
        Box::pin(self.call_direct(metadata, op, scope)).await
    }

    async fn call_direct(&self, metadata: &Metadata, mut op: Op, scope: Scope) -> Result<SessionReply, Fault> {
        match Footprint::from_op(&mut op, scope) {
            Footprint::None => metadata.send(op, scope).await,
            Footprint::Reads(target) => {
                let (barrier, ticket) = self.state().begin_query(&op, target.as_ref(), self.principal_of(metadata));
                self.flush(metadata, barrier).await?;
                let reply = metadata.send(op.clone(), scope).await;
                if let Some(target) = target {
                    self.update(|state| state.record_reply(ticket, &op, &target, &reply));
                }
                reply
            }
            Footprint::Changes(touches) => {
                let (barrier, ticket) = self.update(|state| state.begin_command(touches));
                let mut command = DirectCommand { deferral: self, ticket, is_decided: false };
                let reads = if let Op::NoteReads(request) = &op { request.reads.clone() } else { Vec::new() };
                self.flush(metadata, barrier).await?;
                self.check_sources(metadata, &op).await.inspect_err(|_| command.is_decided = true)?;
                let clock_floor = self.state().reservation.clock_floor();
                let reply = metadata.send(op, scope).await;
                if !reads.is_empty() {
                    let reader = reply.is_ok().then(|| self.principal_of(metadata));
                    self.state().note_reads(&reads, reader, (barrier, clock_floor));
                }
                command.is_decided = !matches!(reply, Err(Fault::NoAnswer { .. }));
                reply
            }
        }
    }

    /// Sends a query to fill the cache. Only a timeout is returned; the original operation reports any refusal.
    async fn fetch(&self, metadata: &Metadata, query: Op) -> Result<(), Fault> {
        match Box::pin(self.call_direct(metadata, query, Scope::Read)).await {
            Err(fault @ Fault::NoAnswer { .. }) => Err(fault),
            _ => Ok(()),
        }
    }

    async fn look_up(&self, metadata: &Metadata, target: &CacheTarget) -> Result<(), Fault> {
        if let CacheTarget::Name(directory, name) = target {
            if self.state().is_listing(*directory) {
                self.list_next_page(metadata, *directory).await?;
            } else if self.lookups.fetch_add(1, Ordering::Relaxed).is_multiple_of(LOOKUPS_PER_READ_AHEAD) {
                self.fetch(metadata, list_page_op(*directory, name.clone())).await?;
            }
        }
        self.fetch(metadata, Op::Stat(v1::Stat { place: target.place(), with_writers: false })).await
    }

    /// Counts a lookup that the cache could not answer, and reads the next page of the directory if one is due.
    async fn list_next_page(&self, metadata: &Metadata, directory: InodeId) -> Result<(), Fault> {
        let Some(after) = self.state().count_miss(directory) else { return Ok(()) };
        self.fetch(metadata, list_page_op(directory, after)).await
    }

    /// Tries to get a delegation that covers an inode. The locator may be wrong: the cache learns only from namenodes.
    async fn acquire_for(&self, metadata: &Metadata, inode: InodeId, change: &Op) -> Result<(), Fault> {
        let place = self.locator.get().and_then(|InodeLocator(AssertUnwindSafe(locate))| locate(inode));
        let Some(target) = place.and_then(|place| CacheTarget::from_place(&wire::place(&place))) else { return Ok(()) };
        self.acquire(metadata, target.base(), change).await?;
        if self.state().is_unknown_name(&target) {
            self.look_up(metadata, &target).await?;
        }
        Ok(())
    }

    /// Tries to get the delegation of a directory for a change, and during a walk those of the next siblings too.
    async fn acquire(&self, metadata: &Metadata, directory: InodeId, change: &Op) -> Result<(), Fault> {
        let Some((siblings, start)) = self.state().begin_acquire(directory, change, clock::now()) else {
            return Ok(());
        };
        let ahead = (!siblings.is_empty()).then(|| tokio::spawn(acquire_ahead(metadata.clone(), siblings, start)));
        if self.request_delegation(metadata, directory, start).await? {
            self.state().siblings.record_use(directory, clock::now());
        }
        // Changes in a directory whose grant is in flight would be committed one by one.
        if let Some(ahead) = ahead {
            drop(tokio::time::timeout(AHEAD_TIMEOUT, ahead).await);
        }
        Ok(())
    }

    /// Requests a delegation, and lists its directory if that is short. Returns whether it was granted.
    async fn request_delegation(
        &self,
        metadata: &Metadata,
        directory: InodeId,
        (barrier, ticket): (u64, CommandTicket),
    ) -> Result<bool, Fault> {
        let principal = self.principal_of(metadata);
        self.flush(metadata, barrier).await?;
        let sent_at = clock::now();
        let delegate = Op::Delegate(v1::Delegate { directory: directory.get() });
        let (grant, session) = match metadata.send(delegate, Scope::Update).await {
            Ok((Reply::Grant(grant), session)) => (*grant, session),
            Ok((other, _)) => return Err(Metadata::unexpected(&other)),
            Err(fault @ Fault::NoAnswer { .. }) => return Err(fault),
            Err(fault) => {
                debug!(%directory, %fault, "a directory is not delegated");
                return Ok(false);
            }
        };
        let entries =
            grant.attributes.as_ref().and_then(|attributes| attributes.usage).map_or(0, |usage| usage.entries);
        self.state().record_grant(ticket, directory, grant, (session, principal.clone()), sent_at..clock::now());
        self.wake.notify_one();
        if (1..=PAGE_ENTRIES.into()).contains(&entries) {
            self.fetch(metadata, list_page_op(directory, Vec::new())).await?;
        }
        Ok(true)
    }

    /// Waits until all queued items up to `number` are complete.
    async fn flush(&self, metadata: &Metadata, sequence: u64) -> Result<(), Fault> {
        if *self.completed.borrow() >= sequence {
            return Ok(());
        }
        self.update(|state| state.queue.expedite(sequence));
        let mut completed = self.completed.subscribe();
        let timeout = metadata.op_timeout;
        tokio::select! {
            _ = completed.wait_for(|completed| *completed >= sequence) => Ok(()),
            () = metadata.closed() => Err(Fault::Closed),
            () = tokio::time::sleep(timeout) => {
                Err(Fault::NoAnswer { after: timeout, reason: "earlier changes are not committed yet".to_owned() })
            }
        }
    }

    /// Commits all queued changes, and leaves their losses to [`Self::sync`].
    pub(crate) async fn commit_queued(&self, metadata: &Metadata) -> Result<(), Fault> {
        let last_queued = self.state().queue.last_change();
        self.flush(metadata, last_queued).await
    }

    /// Commits all queued changes. Fails if a change of this inode was lost, or if any other loss has not been reported
    /// yet. The error is returned only once.
    #[boxed(Sync)]
    pub(crate) async fn sync(&self, metadata: &Metadata, inode: InodeId) -> Result<(), Fault> {
        self.commit_queued(metadata).await?;
        self.state().queue.take_loss(inode).map_or(Ok(()), Err)
    }

    /// Like [`Self::sync`], but a loss also fails the next call of that function.
    #[boxed(Sync)]
    pub(crate) async fn sync_file(&self, metadata: &Metadata, inode: InodeId) -> Result<(), Fault> {
        self.commit_queued(metadata).await?;
        self.state().queue.take_file_loss(inode).map_or(Ok(()), Err)
    }

    /// Waits until the changes that are queued now have left the queue, without hastening them, and returns a loss of
    /// `file`. Returns `None` if nothing is queued or lost.
    pub(crate) fn outcome(self: Arc<Self>, file: InodeId) -> Option<impl Future<Output = Result<(), Fault>>> {
        let sequence = self.state().queue.last_pending_change()?;
        let mut completed = self.completed.subscribe();
        Some(async move {
            drop(completed.wait_for(|completed| *completed >= sequence).await);
            self.state().queue.loss_of(file).map_or(Ok(()), Err)
        })
    }

    pub(crate) fn add_losses(&self, files: Vec<InodeId>) {
        self.state().queue.add_losses(files, Fault::SessionLost);
    }

    pub(crate) fn take_lost_changes(&self) -> Vec<(InodeId, usize)> {
        self.state().queue.take_lost_changes()
    }

    /// Returns how many changes were lost so far, or are not committed yet.
    pub(crate) fn uncommitted(&self) -> usize {
        self.state().queue.uncommitted()
    }
}

/// Requests delegations concurrently, so that they share a batch. A failure only leaves a directory undelegated.
async fn acquire_ahead(metadata: Metadata, directories: Vec<InodeId>, start: (u64, CommandTicket)) {
    let deferral = metadata.deferral().expect("deferral is never disabled");
    let mut requests = Vec::new();
    for directory in directories {
        requests.push(deferral.request_delegation(&metadata, directory, start));
    }
    join_all(requests).await;
}

fn list_page_op(directory: InodeId, after: Vec<u8>) -> Op {
    Op::List(v1::List {
        place: CacheTarget::Inode(directory).place(),
        after,
        limit: PAGE_ENTRIES,
        searches_itself: false,
    })
}

/// A guard that ends a direct command, even if its caller is cancelled.
struct DirectCommand<'a> {
    deferral: &'a Deferral,
    ticket: CommandTicket,
    /// Whether the outcome is final, so that the command cannot take effect later.
    is_decided: bool,
}

impl Drop for DirectCommand<'_> {
    fn drop(&mut self) {
        self.deferral.update(|state| state.end_command(self.ticket, self.is_decided));
    }
}
