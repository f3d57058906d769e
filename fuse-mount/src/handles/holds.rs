//! Registers open files with the cluster, so that a file that loses its last name exists until it is closed.
//!
//! `open` does not wait for the registration. An operation that removes a name through this mount first waits for the registrations of
//! all earlier opens ([`Holds::settle`]). Closes are reported later and in batches, so that reopening a file needs no request. A file that
//! changes or loses its name is reported soon.

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use client::{Client, HandleOptions};
use futures::FutureExt as _;
use futures::future::join_all;
use nonpoison::{Mutex, MutexGuard};
use tokio::sync::{Notify, Semaphore, watch};
use tracing::debug;
use types::{Code, InodeId, SessionId};
use write_back::{Actor, AttributeCache as _};

use crate::coherence::{Coherence, Ticket};
use crate::handles::scan::ScanDetector;

/// Files closed within this time are told of at once.
const GATHER: Duration = Duration::from_millis(100);
/// Files that are reported at a time, as opened or as closed.
const AT_ONCE: usize = 256;
/// How long a file stays held after it was closed, and how many such files there are.
const LINGER: Duration = Duration::from_secs(10);
const LINGERING: usize = 1 << 14;
/// The interval at which lingering files are checked.
const LOOK: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Holds {
    client: Client,
    coherence: Arc<Coherence>,
    state: Mutex<State>,
    closed: Notify,
    turns: Semaphore,
    /// Ends the delay of postponed registrations.
    settling: Notify,
    /// Everything below this number in [`State::next`] has been said.
    said: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct State {
    held: HashMap<InodeId, OpenCount>,
    /// How many of these are closed.
    lingering: usize,
    /// Under which files are known.
    sessions: HashSet<SessionId>,
    /// To be told, by session.
    closed: HashMap<SessionId, Vec<(InodeId, u32)>>,
    /// The numbers of opened files that are being said, and that of the next.
    unsaid: BTreeSet<u64>,
    next: u64,
    scan: ScanDetector,
}

/// How often a file is open here, and under which session the cluster knows it.
#[derive(Debug, Default)]
struct OpenCount {
    count: u32,
    actor: Actor,
    known: Option<SessionId>,
    /// When the last handle was closed, if all are.
    closed: Option<(Instant, Ticket)>,
    /// The cluster counts the file as open for writing, so S3 cannot make it a version until the close is reported.
    is_writable: bool,
}

impl Holds {
    pub(crate) fn new(client: Client, coherence: Arc<Coherence>) -> Arc<Self> {
        let said = watch::Sender::new(0);
        let (closed, settling, turns) = (Notify::new(), Notify::new(), Semaphore::new(AT_ONCE));
        let holds = Arc::new(Self { client, coherence, state: Mutex::default(), closed, turns, settling, said });
        let closed = Arc::downgrade(&holds);
        tokio::spawn(async move {
            while let Some(holds) = closed.upgrade() {
                if tokio::time::timeout(LOOK, holds.closed.notified()).await.is_ok() {
                    tokio::time::sleep(GATHER).await;
                }
                holds.let_go();
                holds.tell_closed().await;
            }
        });
        holds
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// A file is opened here; `known` if the cluster has been told by what opened it.
    pub(crate) fn open(self: &Arc<Self>, inode: InodeId, known: Option<SessionId>, actor: &Actor) {
        self.count_open(inode, known, actor, false);
    }

    /// Records that an open file was registered for writing, so that its close is reported without delay.
    pub(crate) fn mark_writable(&self, inode: InodeId) {
        if let Some(held) = self.lock().held.get_mut(&inode) {
            held.is_writable = true;
        }
    }

    /// Counts a read-only open of a file whose whole content is in memory. During a scan its registration is postponed: the descriptor
    /// stays readable even if another machine removes the file first.
    pub(crate) fn open_cached(self: &Arc<Self>, inode: InodeId, actor: &Actor) {
        self.count_open(inode, None, actor, true);
    }

    fn count_open(self: &Arc<Self>, inode: InodeId, known: Option<SessionId>, actor: &Actor, is_cached: bool) {
        // A handle does not keep a snapshot from being deleted.
        if client::is_in_snapshot(inode) {
            return;
        }
        let mut state = self.lock();
        known.iter().for_each(|session| self.watch(&mut state, *session));
        let State { held, lingering, closed, scan, .. } = &mut *state;
        let held = held.entry(inode).or_default();
        held.count += 1;
        held.actor = actor.clone();
        *lingering -= usize::from(held.closed.take().is_some());
        let is_new = held.count == 1 && held.known.is_none();
        match known {
            // It is open twice for the cluster: once is enough.
            Some(session) if held.known.is_some() => {
                closed.entry(session).or_default().push((inode, 1));
                self.closed.notify_one();
            }
            Some(session) => held.known = Some(session),
            None if is_new => {
                let due = is_cached.then(|| scan.count_open(Instant::now())).flatten();
                drop(state);
                self.start_registration(inode, due.map(|due| (due, actor.clone())));
            }
            // The registration of the first handle may be postponed, and this one is not covered by the cached content.
            None if !is_cached && held.known.is_none() => self.settling.notify_waiters(),
            None => {}
        }
    }

    /// A file that the cluster knows to be open here is opened once more. Returns whether that is so.
    pub(crate) fn open_known(&self, inode: InodeId) -> bool {
        let mut state = self.lock();
        let State { held, lingering, .. } = &mut *state;
        let Some(held) = held.get_mut(&inode).filter(|held| held.known.is_some()) else { return false };
        held.count += 1;
        *lingering -= usize::from(held.closed.take().is_some());
        true
    }

    /// Files are known under this session. When it ends, the cluster is told again what is open here.
    fn watch(self: &Arc<Self>, state: &mut State, session: SessionId) {
        if !state.sessions.insert(session) {
            return;
        }
        let (holds, client) = (Arc::downgrade(self), self.client.clone());
        tokio::spawn(async move {
            client.session_ended(session).await;
            if let Some(holds) = holds.upgrade() {
                holds.renew(session);
            }
        });
    }

    fn renew(self: &Arc<Self>, session: SessionId) {
        let mut state = self.lock();
        let State { held, lingering, sessions, .. } = &mut *state;
        sessions.remove(&session);
        held.retain(|_, held| {
            let is_over = held.closed.is_some() && held.known == Some(session);
            *lingering -= usize::from(is_over);
            !is_over
        });
        let mut lost = Vec::new();
        for (inode, held) in held.iter_mut().filter(|(_, held)| held.known == Some(session)) {
            held.known = None;
            lost.push(*inode);
        }
        drop(state);
        lost.into_iter().for_each(|inode| self.start_registration(inode, None));
    }

    /// Waits until the cluster knows of every file that was opened here before.
    pub(crate) async fn settle(&self) {
        let next = self.lock().next;
        self.settling.notify_waiters();
        let mut said = self.said.subscribe();
        said.wait_for(|below| *below >= next).await.expect("the sender is in this");
    }

    fn known(self: &Arc<Self>, inode: InodeId, session: SessionId, actor: Actor) {
        let mut state = self.lock();
        self.watch(&mut state, session);
        let lingers = self.may_linger(&state, inode);
        match state.held.entry(inode) {
            Entry::Occupied(mut held) if held.get().known.is_none() => held.get_mut().known = Some(session),
            // Closed meanwhile.
            Entry::Vacant(held) if lingers.is_some() => {
                held.insert(OpenCount { count: 0, actor, known: Some(session), closed: lingers, is_writable: false });
                state.lingering += 1;
            }
            // Or told by another.
            _ => {
                state.closed.entry(session).or_default().push((inode, 1));
                self.closed.notify_one();
            }
        }
    }

    /// Whether a file may stay held that is closed now.
    fn may_linger(&self, state: &State, inode: InodeId) -> Option<(Instant, Ticket)> {
        let ticket = self.coherence.ticket();
        // Without reports of its changes, a removed file would keep its bytes for too long.
        let may = state.lingering < LINGERING && self.coherence.is_fresh(inode, ticket);
        may.then(|| (Instant::now(), ticket))
    }

    /// One handle of a file is closed here.
    pub(crate) fn close(&self, inode: InodeId) {
        let mut state = self.lock();
        let lingers = self.may_linger(&state, inode);
        let Some(held) = state.held.get_mut(&inode) else { return };
        held.count -= 1;
        if held.count > 0 {
            return;
        }
        if lingers.is_some() && held.known.is_some() && !held.is_writable {
            held.closed = lingers;
            state.lingering += 1;
            return;
        }
        let held = state.held.remove(&inode).expect("just seen");
        if let Some(session) = held.known {
            state.closed.entry(session).or_default().push((inode, 1));
            self.closed.notify_one();
        }
    }

    /// A name was taken away through this mount: the bytes of what it stood for are not needed if no program has it open.
    pub(crate) fn removed(&self) {
        if self.lock().lingering > 0 {
            self.closed.notify_one();
        }
    }

    /// Lets go of files that were closed some time ago, or have changed since.
    fn let_go(&self) {
        let mut state = self.lock();
        let State { held, lingering, closed, .. } = &mut *state;
        if *lingering == 0 {
            return;
        }
        held.retain(|inode, held| {
            let Some((since, ticket)) = held.closed else { return true };
            if since.elapsed() < LINGER && self.coherence.is_fresh(*inode, ticket) {
                return true;
            }
            *lingering -= 1;
            held.known.iter().for_each(|session| closed.entry(*session).or_default().push((*inode, 1)));
            false
        });
    }

    /// Registers an open file. Unless it is postponed, the request is sent before this returns, so that it precedes any removal that the
    /// program causes on another machine.
    fn start_registration(self: &Arc<Self>, inode: InodeId, postponed: Option<(Instant, Actor)>) {
        let number = {
            let mut state = self.lock();
            let number = state.next;
            state.next += 1;
            state.unsaid.insert(number);
            number
        };
        let holds = self.clone();
        let mut saying = Box::pin(async move {
            if let Some((due, _)) = &postponed {
                let _ = tokio::time::timeout_at((*due).into(), holds.settling.notified()).await;
            }
            holds.register(inode, postponed.map(|(_, actor)| actor)).await;
            let mut state = holds.lock();
            state.unsaid.remove(&number);
            holds.said.send_replace(state.unsaid.first().copied().unwrap_or(state.next));
        });
        if saying.as_mut().now_or_never().is_none() {
            tokio::spawn(saying);
        }
    }

    /// With `opener`, a file that is already closed is registered too, so that the next scan needs no request.
    async fn register(self: &Arc<Self>, inode: InodeId, opener: Option<Actor>) {
        let _turn = self.turns.acquire().await.expect("the semaphore is never closed");
        let actor = {
            let state = self.lock();
            match state.held.get(&inode) {
                Some(held) => held.known.is_none().then(|| held.actor.clone()),
                None => opener.filter(|_| self.may_linger(&state, inode).is_some()),
            }
        };
        let Some(actor) = actor else { return };
        match actor.client(&self.client).open_handle(inode, HandleOptions::default()).await {
            Ok((_, session)) => self.known(inode, session, actor),
            // It was removed before it could be said: whoever reads it finds out.
            Err(error) => debug!(%inode, %error, "cannot register an open file"),
        }
    }

    async fn tell_closed(&self) {
        let closed = mem::take(&mut self.lock().closed);
        let parts = closed.iter().flat_map(|(session, files)| files.chunks(AT_ONCE).map(|files| (*session, files)));
        for (session, files) in parts.collect::<Vec<_>>() {
            match self.client.close_handles(session, files).await {
                Ok(()) => {}
                // The opening of one was a deferred change that was lost.
                Err(error) if error.code() == Code::InvalidArgument => {
                    join_all(files.chunks(1).map(|file| self.client.close_handles(session, file))).await;
                }
                // They are closed with the session at the latest.
                Err(error) => debug!(%error, files = files.len(), "cannot report closed files"),
            }
        }
    }
}
