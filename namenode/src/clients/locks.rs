//! The leader's queue of blocked lock requests. It is not replicated: clients resend their requests to a new leader.
//!
//! 1. Waiting requests are proposed again in arrival order, as soon as the state has no conflicting lock. The state
//!    machine decides whether they are granted.
//! 2. No release is missed, because a request is queued before its first attempt is proposed, and the requests
//!    behind one that fails or is dropped are checked again.
//! 3. A wait belongs to the latest stream of its session. A request of an older stream is never proposed after one of a
//!    newer stream, so a client never gets a lock that it has stopped waiting for.
//! 4. A deadlock is detected when the last owner in the cycle starts to wait.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use namespace::command::{Command, Request, SetLock};
use namespace::lock::{LockFamily, LockKind, LockOwner, LockRequest, load_table};
use namespace::view::{View, ViewError};
use nonpoison::{Mutex, MutexGuard};
use types::{Code, InodeId, SessionId};

use crate::queue::{self, Receiver, Sender};
use crate::state::raft::{ProposalResults, RaftHandle, RaftRefusal};
use crate::state::store::StateStore;

/// The maximum number of locks that one session may wait for.
const MAX_WAITS_PER_SESSION: usize = 1024;

/// The outcome of a wait for a lock.
pub(crate) enum LockWaitOutcome {
    /// The final result from the state machine, or the reason why the proposal failed.
    Proposal(Result<ProposalResults, RaftRefusal>),
    /// The queue itself ended the wait, with this code and message.
    Refused(Code, String),
}

type WaitCallback = Box<dyn FnOnce(LockWaitOutcome) + Send>;

/// A blocking lock request.
pub(crate) struct LockWait {
    pub(crate) stream: u64,
    pub(crate) session: SessionId,
    pub(crate) inode: InodeId,
    pub(crate) lock: LockRequest,
    pub(crate) kind: LockKind,
    /// The command, proposed until it is granted.
    pub(crate) request: Request,
    pub(crate) on_complete: WaitCallback,
}

impl LockWait {
    const fn owner(&self) -> LockOwner {
        LockOwner { session: self.session, owner: self.lock.owner }
    }
}

/// Submits the commands of waiting requests to Raft. Tests substitute an in-memory log.
pub(crate) trait Propose: Send + 'static {
    fn propose(&self, request: Request, on_complete: Box<dyn FnOnce(Result<ProposalResults, RaftRefusal>) + Send>);
}

impl Propose for RaftHandle {
    fn propose(&self, request: Request, on_complete: Box<dyn FnOnce(Result<ProposalResults, RaftRefusal>) + Send>) {
        Self::propose(self, request.into(), on_complete);
    }
}

enum LockMessage {
    Outcome(WaitKey, Result<ProposalResults, RaftRefusal>),
    Released,
    Stop,
}

/// The key of a wait: its inode and its number in arrival order.
type WaitKey = (InodeId, u64);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WaitState {
    /// A proposal is in flight. `retry` is set if a lock was released meanwhile, and `cancelled` if the client
    /// cancelled the wait.
    Attempting {
        retry: bool,
        cancelled: bool,
    },
    Waiting,
    /// The locks of the file are delegated. After their return it is attempted in any case, to detect a deadlock.
    AwaitingReturn,
}

#[derive(Default)]
struct WaitTable {
    waits: BTreeMap<WaitKey, (LockWait, WaitState)>,
    next: u64,
    /// The waits whose attempt later ones have yielded to. If it is not granted, they must be checked again.
    preferred: BTreeSet<WaitKey>,
    /// The latest stream of each session that has one.
    streams: HashMap<SessionId, u64>,
}

/// The part of the queue that the apply thread uses: the inodes with waiters, and those with unprocessed releases.
#[derive(Default)]
struct LockInterest {
    waiter_counts: HashMap<InodeId, usize>,
    released: BTreeSet<InodeId>,
}

/// All lock requests that are waiting on this leader.
pub(crate) struct LockQueue {
    queue: Mutex<WaitTable>,
    interest: Mutex<LockInterest>,
    /// The number of waits. While it is zero, a release takes no mutex.
    waiting: AtomicUsize,
    /// The channel to the lock thread. Apart from `Stop`, it holds at most one message per wait and one `Released`.
    messages: Sender<LockMessage>,
    proposals: OnceLock<Box<dyn Propose + Sync>>,
}

impl std::fmt::Debug for LockQueue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LockQueue").field("waiting", &self.waiting).finish_non_exhaustive()
    }
}

/// The receiving end of a [`LockQueue`], which runs on its own thread.
pub(crate) struct LockThread {
    messages: Receiver<LockMessage>,
}

impl LockThread {
    /// Handles messages until the queue is stopped. Fails if the state cannot be read.
    pub(crate) fn run(self, queue: &Arc<LockQueue>, store: &StateStore) -> Result<(), String> {
        while let Ok(message) = self.messages.recv() {
            let result = match message {
                LockMessage::Stop => return Ok(()),
                LockMessage::Outcome(key, outcome) => queue.handle_outcome(&store.state().snapshot(), key, outcome),
                LockMessage::Released => queue.retry_waiters(&store.state().snapshot()),
            };
            result.map_err(|error| error.to_string())?;
        }
        Ok(())
    }
}

impl LockQueue {
    /// Creates an empty queue. [`Self::connect`] must be called before the first request.
    pub(crate) fn new(gauge: &Arc<telemetry::QueueGauge>) -> (Arc<Self>, LockThread) {
        let (messages, receiver) = queue::unbounded(gauge);
        let queue = Self {
            queue: Mutex::default(),
            interest: Mutex::default(),
            waiting: AtomicUsize::new(0),
            messages,
            proposals: OnceLock::new(),
        };
        (Arc::new(queue), LockThread { messages: receiver })
    }

    pub(crate) fn connect(&self, proposals: impl Propose + Sync) {
        assert!(self.proposals.set(Box::new(proposals)).is_ok(), "the lock queue is already connected");
    }

    pub(crate) fn stop(&self) {
        // The thread may have ended.
        let _ = self.messages.send(LockMessage::Stop);
    }

    fn queue(&self) -> MutexGuard<'_, WaitTable> {
        self.queue.lock()
    }

    fn interest(&self) -> MutexGuard<'_, LockInterest> {
        self.interest.lock()
    }

    /// Moves a session to `stream`, and drops its waits on older streams (invariant 3).
    pub(crate) fn adopt(&self, session: SessionId, stream: u64) {
        let mut queue = self.queue();
        queue.streams.insert(session, stream);
        self.remove_waits(&mut queue, |wait| wait.session == session && wait.stream != stream);
    }

    /// Drops the waits of a closed stream without replying to them.
    pub(crate) fn stream_closed(&self, stream: u64) {
        let mut queue = self.queue();
        queue.streams.retain(|_, latest| *latest != stream);
        self.remove_waits(&mut queue, |wait| wait.stream == stream);
    }

    fn remove_waits(&self, queue: &mut WaitTable, should_drop: impl Fn(&LockWait) -> bool) {
        let keys: Vec<WaitKey> =
            queue.waits.iter().filter(|(_, (wait, _))| should_drop(wait)).map(|(key, _)| *key).collect();
        for key in keys {
            self.take(queue, key);
        }
    }

    fn take(&self, queue: &mut WaitTable, key: WaitKey) -> Option<LockWait> {
        let (wait, _) = queue.waits.remove(&key)?;
        if queue.preferred.remove(&key) {
            self.notify_released(key.0);
        }
        let mut interest = self.interest();
        if let Some(count) = interest.waiter_counts.get_mut(&key.0) {
            *count -= 1;
            if *count == 0 {
                interest.waiter_counts.remove(&key.0);
                interest.released.remove(&key.0);
            }
        }
        self.waiting.fetch_sub(1, Ordering::Relaxed);
        Some(wait)
    }

    /// Queues a request and proposes its first attempt. It stays queued while a conflicting lock is held.
    pub(crate) fn acquire(self: &Arc<Self>, wait: LockWait) {
        let mut queue = self.queue();
        if queue.streams.get(&wait.session) != Some(&wait.stream) {
            let message = "the session has moved to another stream";
            return (wait.on_complete)(LockWaitOutcome::Refused(Code::Busy, message.to_owned()));
        }
        if queue.waits.values().filter(|(other, _)| other.session == wait.session).count() >= MAX_WAITS_PER_SESSION {
            let message = format!("{} is already waiting for {MAX_WAITS_PER_SESSION} locks", wait.session);
            return (wait.on_complete)(LockWaitOutcome::Refused(Code::NoLocks, message));
        }
        queue.next += 1;
        let key = (wait.inode, queue.next);
        *self.interest().waiter_counts.entry(wait.inode).or_default() += 1;
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let state = WaitState::Attempting { retry: false, cancelled: false };
        let request = wait.request.clone();
        queue.waits.insert(key, (wait, state));
        self.propose_attempt(key, request);
    }

    /// Proposes one attempt. The caller holds the queue's mutex, so that invariant 3 also holds for the order of the
    /// log.
    fn propose_attempt(self: &Arc<Self>, key: WaitKey, request: Request) {
        let messages = self.messages.clone();
        // The send fails only when the thread has stopped, and by then all streams are closed.
        let on_complete = Box::new(move |outcome| drop(messages.send(LockMessage::Outcome(key, outcome))));
        let proposals = self.proposals.get().expect("connected before the first request");
        proposals.propose(request, on_complete);
    }

    /// Cancels the waits of an owner on an inode. An attempt that is in flight may still be granted.
    pub(crate) fn cancel(&self, owner: LockOwner, inode: InodeId) {
        let mut queue = self.queue();
        let mut cancelled_keys = Vec::new();
        for (key, (wait, state)) in queue.waits.range_mut((inode, 0)..=(inode, u64::MAX)) {
            match state {
                _ if wait.owner() != owner => {}
                WaitState::Attempting { cancelled, .. } => *cancelled = true,
                WaitState::Waiting | WaitState::AwaitingReturn => cancelled_keys.push(*key),
            }
        }
        for key in cancelled_keys {
            if let Some(wait) = self.take(&mut queue, key) {
                (wait.on_complete)(interrupted_outcome(inode));
            }
        }
    }

    pub(crate) fn has_waiters(&self, inode: InodeId) -> bool {
        self.interest().waiter_counts.contains_key(&inode)
    }

    /// Records that locks on an inode were released or downgraded. Called by the apply thread.
    pub(crate) fn notify_released(&self, inode: InodeId) {
        if self.waiting.load(Ordering::Relaxed) == 0 {
            return;
        }
        let mut interest = self.interest();
        if !interest.waiter_counts.contains_key(&inode) {
            return;
        }
        let was_idle = interest.released.is_empty();
        interest.released.insert(inode);
        if was_idle {
            let _ = self.messages.send(LockMessage::Released);
        }
    }

    /// Handles the result of an attempt: completes the wait, retries it, or leaves it queued.
    fn handle_outcome(
        self: &Arc<Self>,
        state: &dyn View,
        key: WaitKey,
        outcome: Result<ProposalResults, RaftRefusal>,
    ) -> Result<(), ViewError> {
        let mut queue = self.queue();
        let is_granted = matches!(&outcome, Ok(ProposalResults { outcomes, .. }) if matches!(&outcomes[..], [Ok(_)]));
        let is_delegated = matches!(&outcome, Ok(ProposalResults { outcomes, .. })
            if matches!(&outcomes[..], [Err(namespace::Error::LocksDelegated { .. })]));
        // The return of a delegation counts as a release.
        if queue.preferred.remove(&key) && !is_granted && !is_delegated {
            self.notify_released(key.0);
        }
        let Some((wait, wait_state)) = queue.waits.get_mut(&key) else { return Ok(()) };
        let has_conflict = matches!(&outcome, Ok(ProposalResults { outcomes, .. })
            if matches!(&outcomes[..], [Err(namespace::Error::LockConflict { .. })]));
        let result = match *wait_state {
            _ if !has_conflict && !is_delegated => LockWaitOutcome::Proposal(outcome),
            WaitState::Attempting { cancelled: true, .. } => interrupted_outcome(key.0),
            WaitState::Attempting { retry: true, .. } => {
                *wait_state = WaitState::Attempting { retry: false, cancelled: false };
                let request = wait.request.clone();
                self.propose_attempt(key, request);
                return Ok(());
            }
            _ if is_delegated => {
                *wait_state = WaitState::AwaitingReturn;
                return Ok(());
            }
            WaitState::Attempting { retry: false, .. } | WaitState::Waiting | WaitState::AwaitingReturn => {
                *wait_state = WaitState::Waiting;
                if !has_deadlock(state, &queue, key)? {
                    return Ok(());
                }
                let message = format!("{}: deadlock: the holder is waiting for this owner", key.0);
                LockWaitOutcome::Refused(Code::Deadlock, message)
            }
        };
        if let Some(wait) = self.take(&mut queue, key) {
            (wait.on_complete)(result);
        }
        Ok(())
    }

    /// Proposes the waits that no longer conflict after the recent releases (invariant 1).
    fn retry_waiters(self: &Arc<Self>, state: &dyn View) -> Result<(), ViewError> {
        let released_inodes = std::mem::take(&mut self.interest().released);
        let queue = &mut *self.queue();
        for inode in released_inodes {
            let mut tables = BTreeMap::new();
            let mut attempts = Vec::new();
            for (key, (wait, wait_state)) in queue.waits.range_mut((inode, 0)..=(inode, u64::MAX)) {
                if let WaitState::Attempting { retry, .. } = wait_state {
                    *retry = true;
                    continue;
                }
                let table = match tables.entry(wait.lock.family) {
                    std::collections::btree_map::Entry::Occupied(entry) => entry.into_mut(),
                    std::collections::btree_map::Entry::Vacant(entry) => {
                        entry.insert(load_table(state, inode, wait.lock.family)?)
                    }
                };
                let is_free = table.conflicts(wait.owner(), wait.lock.range, wait.kind).next().is_none();
                if is_free {
                    // Later waiters are checked as if this lock had been granted.
                    table.set(wait.owner(), &wait.lock);
                    queue.preferred.insert(*key);
                }
                if is_free || *wait_state == WaitState::AwaitingReturn {
                    *wait_state = WaitState::Attempting { retry: false, cancelled: false };
                    attempts.push((*key, wait.request.clone()));
                }
            }
            for (key, request) in attempts {
                self.propose_attempt(key, request);
            }
        }
        Ok(())
    }
}

fn interrupted_outcome(inode: InodeId) -> LockWaitOutcome {
    LockWaitOutcome::Refused(Code::Interrupted, format!("the wait for a lock on {inode} was cancelled"))
}

/// Returns whether a new wait closes a cycle of owners (invariant 4). As with fcntl(2), only range locks count: a
/// whole-file lock belongs to an open file, and any process that shares it may unlock it.
fn has_deadlock(state: &dyn View, queue: &WaitTable, key: WaitKey) -> Result<bool, ViewError> {
    let (new_wait, _) = &queue.waits[&key];
    if new_wait.lock.family == LockFamily::Whole {
        return Ok(false);
    }
    let mut by_owner: BTreeMap<LockOwner, Vec<&LockWait>> = BTreeMap::new();
    for (wait, wait_state) in queue.waits.values() {
        if *wait_state == WaitState::Waiting && wait.lock.family == LockFamily::Ranges {
            by_owner.entry(wait.owner()).or_default().push(wait);
        }
    }
    let mut visited_owners = BTreeSet::new();
    let mut stack = vec![new_wait];
    while let Some(wait) = stack.pop() {
        let table = load_table(state, wait.inode, LockFamily::Ranges)?;
        for conflict in table.conflicts(wait.owner(), wait.lock.range, wait.kind) {
            if conflict.owner == new_wait.owner() {
                return Ok(true);
            }
            if visited_owners.insert(conflict.owner) {
                stack.extend(by_owner.get(&conflict.owner).into_iter().flatten());
            }
        }
    }
    Ok(false)
}

/// Returns the command that is proposed for a wait.
pub(crate) const fn command(inode: InodeId, lock: LockRequest) -> Command {
    Command::SetLock(SetLock { inode, request: lock, wait: true })
}

#[cfg(test)]
mod tests;
