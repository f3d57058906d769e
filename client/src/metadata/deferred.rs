//! A write-back cache of metadata. In a directory that is delegated to the session, a change is answered at once and committed later.
//!
//! All operations of a client pass through here. One that the cache can answer is *local*; any other is *direct*: it goes to a namenode.
//!
//! 1. A local operation gets the reply that a namenode would give, except for the sums of directories.
//! 2. Changes are committed in the order of their replies: a direct command waits for the queue, and so does a query that could see it.
//! 3. The cache forgets what a direct command touches. It learns nothing of that from a query that overlaps the command.
//! 4. A delegation is returned behind its changes.
//! 5. A change that is refused takes the later ones of its delegation with it. The loss is logged, and reported by [`Deferral::sync`].

mod access_times;
mod cache;
mod changes;
mod clock;
mod committer;
mod directory;
mod footprint;
mod queries;
mod queue;
mod reservation;
mod state;

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use nonpoison::{Mutex, MutexGuard};
use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use tokio::sync::{Notify, watch};
use tracing::debug;
use types::InodeId;

use super::{Answer, Metadata, Scope};
use crate::boxed;
use crate::model::error::Fault;
use crate::model::place::Place;
use crate::model::wire;
use cache::Miss;
use footprint::{Footprint, Target, Ticket};
use state::State;

/// The longest directory that is read when it is delegated. Longer ones are read in pages of this size as lookups miss.
const LISTED: u32 = 1000;
/// In a directory that is too long to be read completely, one in so many lookups also reads the following entries.
const READ_AHEAD: u32 = 32;
/// What one change may need: a delegation, room in the queue, and the two directories, names and files of a rename.
const PREPARATIONS: usize = 8;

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

#[derive(Debug)]
pub(crate) struct Deferral {
    state: Mutex<State>,
    /// Of operations that name none.
    principal: Arc<v1::Principal>,
    /// The committer may have work sooner than it expects.
    wake: Notify,
    /// The queue holds nothing up to this number.
    done: watch::Sender<u64>,
    lookups: AtomicU32,
    locator: OnceLock<InodeLocator>,
}

impl Deferral {
    pub(super) fn new(principal: v1::Principal) -> Self {
        let state = Mutex::new(State::new(principal.uid == 0));
        Self {
            state,
            principal: Arc::new(principal),
            wake: Notify::new(),
            done: watch::Sender::new(0),
            lookups: AtomicU32::new(1),
            locator: OnceLock::new(),
        }
    }

    pub(crate) fn set_locator(&self, locate: impl Fn(InodeId) -> Option<Place> + Send + Sync + 'static) {
        self.locator.get_or_init(|| InodeLocator(AssertUnwindSafe(Box::new(locate))));
    }

    fn principal_of<'a>(&'a self, metadata: &'a Metadata) -> &'a Arc<v1::Principal> {
        metadata.principal.as_ref().unwrap_or(&self.principal)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Changes the state, and wakes the committer if the queue is due earlier afterwards.
    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state();
        let before = state.queue.due();
        let result = change(&mut state);
        if state.queue.due() != before {
            self.wake.notify_one();
        }
        result
    }

    /// Answers an operation, locally if possible.
    pub(super) async fn call(&self, metadata: &Metadata, op: Op, scope: Scope) -> Result<Answer, Fault> {
        if metadata.watching().journals.forbids_deferral(&op) {
            return Box::pin(self.direct(metadata, op, scope)).await;
        }
        let principal = self.principal_of(metadata);
        let mut tried = None;
        for _ in 0..PREPARATIONS {
            let now = (clock::now(), SystemTime::now().into());
            let miss = match self.update(|state| state.answer(&op, scope, principal, now)) {
                Ok(answer) => return answer,
                Err(miss) if tried.as_ref() == Some(&miss) => break,
                Err(miss) => miss,
            };
            match &miss {
                Miss::Attributes(Target::Name(directory, _)) if matches!(op, Op::Stat(_)) => {
                    self.list_next_page(metadata, *directory).await?;
                }
                _ if scope == Scope::Read => break,
                Miss::Unsupported => break,
                Miss::Location(inode) => Box::pin(self.acquire_for(metadata, *inode)).await?,
                Miss::Delegation(directory) => Box::pin(self.acquire(metadata, *directory)).await?,
                Miss::Attributes(target) => self.look_up(metadata, target).await?,
                Miss::Content(inode) => {
                    let place = Target::Inode(*inode).place();
                    let open = v1::Open { place, length: changes::LONGEST_BLOCK, ..Default::default() };
                    self.fetch(metadata, Op::Open(open)).await?;
                }
                Miss::Room { oldest } => self.flush(metadata, *oldest).await?,
            }
            tried = Some(miss);
        }
        Box::pin(self.direct(metadata, op, scope)).await
    }

    async fn direct(&self, metadata: &Metadata, mut op: Op, scope: Scope) -> Result<Answer, Fault> {
        match Footprint::of(&mut op, scope) {
            Footprint::None => metadata.send(op, scope).await,
            Footprint::Reads(target) => {
                let (barrier, ticket) = self.state().begin_query(&op, target.as_ref(), self.principal_of(metadata));
                self.flush(metadata, barrier).await?;
                let answer = metadata.send(op.clone(), scope).await;
                if let Some(target) = target {
                    self.update(|state| state.learn(ticket, &op, &target, &answer));
                }
                answer
            }
            Footprint::Changes(touched) => {
                let (barrier, ticket) = self.update(|state| state.begin_command(touched));
                let mut command = DirectCommand { deferral: self, ticket, is_decided: false };
                let reads = if let Op::NoteReads(noted) = &op { noted.reads.clone() } else { Vec::new() };
                self.flush(metadata, barrier).await?;
                let passed = self.state().reservation.passed();
                let answer = metadata.send(op, scope).await;
                if !reads.is_empty() {
                    let reader = answer.is_ok().then(|| self.principal_of(metadata));
                    self.state().note_reads(&reads, reader, (barrier, passed));
                }
                command.is_decided = !matches!(answer, Err(Fault::NoAnswer { .. }));
                answer
            }
        }
    }

    /// Sends a query so that the cache learns from it. A refusal is left to the operation that needs it.
    async fn fetch(&self, metadata: &Metadata, query: Op) -> Result<(), Fault> {
        match Box::pin(self.direct(metadata, query, Scope::Read)).await {
            Err(fault @ Fault::NoAnswer { .. }) => Err(fault),
            _ => Ok(()),
        }
    }

    async fn look_up(&self, metadata: &Metadata, target: &Target) -> Result<(), Fault> {
        if let Target::Name(directory, name) = target {
            if self.state().is_listing(*directory) {
                self.list_next_page(metadata, *directory).await?;
            } else if self.lookups.fetch_add(1, Ordering::Relaxed).is_multiple_of(READ_AHEAD) {
                self.fetch(metadata, page(*directory, name.clone())).await?;
            }
        }
        self.fetch(metadata, Op::Stat(v1::Stat { place: target.place(), with_writers: false })).await
    }

    /// Counts a lookup that the cache could not answer, and reads the next page of the directory if one is due.
    async fn list_next_page(&self, metadata: &Metadata, directory: InodeId) -> Result<(), Fault> {
        let Some(after) = self.state().count_miss(directory) else { return Ok(()) };
        self.fetch(metadata, page(directory, after)).await
    }

    /// Tries to get a delegation that covers an inode. The locator may be wrong: the cache learns only from namenodes.
    async fn acquire_for(&self, metadata: &Metadata, inode: InodeId) -> Result<(), Fault> {
        let place = self.locator.get().and_then(|InodeLocator(AssertUnwindSafe(locate))| locate(inode));
        let Some(target) = place.and_then(|place| Target::of(&wire::place(&place))) else { return Ok(()) };
        self.acquire(metadata, target.base()).await?;
        if self.state().is_unknown_name(&target) {
            self.look_up(metadata, &target).await?;
        }
        Ok(())
    }

    /// Tries to get the delegation of a directory.
    async fn acquire(&self, metadata: &Metadata, directory: InodeId) -> Result<(), Fault> {
        let principal = self.principal_of(metadata);
        let Some((barrier, ticket)) = self.state().begin_acquire(directory, clock::now()) else { return Ok(()) };
        self.flush(metadata, barrier).await?;
        let sent = clock::now();
        let delegate = Op::Delegate(v1::Delegate { directory: directory.get() });
        let (grant, session) = match metadata.send(delegate, Scope::Update).await {
            Ok((Reply::Grant(grant), session)) => (*grant, session),
            Ok((other, _)) => return Err(Metadata::unexpected(&other)),
            Err(fault @ Fault::NoAnswer { .. }) => return Err(fault),
            Err(fault) => {
                debug!(%directory, %fault, "a directory is not delegated");
                return Ok(());
            }
        };
        let entries =
            grant.attributes.as_ref().and_then(|attributes| attributes.usage).map_or(0, |usage| usage.entries);
        self.state().granted(ticket, directory, grant, (session, principal.clone()), sent..clock::now());
        self.wake.notify_one();
        if (1..=LISTED.into()).contains(&entries) {
            self.fetch(metadata, page(directory, Vec::new())).await?;
        }
        Ok(())
    }

    /// Waits until the queue holds nothing up to a number.
    async fn flush(&self, metadata: &Metadata, number: u64) -> Result<(), Fault> {
        if *self.done.borrow() >= number {
            return Ok(());
        }
        self.update(|state| state.queue.hurry(number));
        let mut done = self.done.subscribe();
        let after = metadata.op_timeout;
        tokio::select! {
            _ = done.wait_for(|done| *done >= number) => Ok(()),
            () = metadata.closed() => Err(Fault::Closed),
            () = tokio::time::sleep(after) => {
                Err(Fault::NoAnswer { after, reason: "earlier changes are not committed yet".to_owned() })
            }
        }
    }

    /// Commits all changes so far. Fails, once, if a change of this inode was lost, or another that no sync has reported.
    #[boxed(Sync)]
    pub(crate) async fn sync(&self, metadata: &Metadata, inode: InodeId) -> Result<(), Fault> {
        let last = self.state().queue.last_change();
        self.flush(metadata, last).await?;
        self.state().queue.take_loss(inode).map_or(Ok(()), Err)
    }

    pub(crate) fn take_lost_changes(&self) -> Vec<(InodeId, usize)> {
        self.state().queue.take_lost_changes()
    }

    /// Returns how many changes were lost so far, or are not committed yet.
    pub(crate) fn uncommitted(&self) -> usize {
        self.state().queue.uncommitted()
    }
}

fn page(directory: InodeId, after: Vec<u8>) -> Op {
    Op::List(v1::List { place: Target::Inode(directory).place(), after, limit: LISTED, searches_itself: false })
}

/// A direct command under way. Its caller may stop waiting at any point.
struct DirectCommand<'a> {
    deferral: &'a Deferral,
    ticket: Ticket,
    /// It cannot take effect later.
    is_decided: bool,
}

impl Drop for DirectCommand<'_> {
    fn drop(&mut self) {
        self.deferral.update(|state| state.end_command(self.ticket, self.is_decided));
    }
}
