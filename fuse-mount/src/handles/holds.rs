//! Registers open files with the cluster, so that a file that loses its last name exists until it is closed.
//!
//! The cluster keeps one handle per file that is open in this mount, regardless of the number of local descriptors.
//!
//! A reader does not wait for the registration. An operation that removes a name through this mount first waits for the registrations of
//! all earlier opens ([`HoldRegistry::wait_for_registrations`]). A writer waits, because its registration keeps S3 from making the file an immutable version.
//!
//! Closes are reported later and in batches, so that reopening a file needs no request. The end of the last writer is reported soon, and
//! so is a file that changes or loses its name.

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use client::{Attributes, Client, HandleOptions};
use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use nonpoison::{Mutex, MutexGuard};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot, watch};
use tracing::debug;
use types::{Code, InodeId, SessionId};
use write_back::{Actor, WriterRegistry};

use crate::coherence::{Coherence, WatchedName};
use crate::handles::registration::{HeldFile, HoldAccess, Registration, Releases};
use crate::handles::scan::ScanDetector;

/// The delay during which closes are collected into one request.
const BATCH_DELAY: Duration = Duration::from_millis(100);
/// The maximum number of concurrent registrations, and of releases in one request.
const MAX_BATCH: usize = 256;
/// The time for which a file stays registered after it is closed.
const LINGER: Duration = Duration::from_secs(10);
/// The maximum number of closed files that stay registered.
const MAX_LINGERING: usize = 1 << 14;
/// The interval at which lingering files are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The time for which a prefetched file must stay open before it is registered.
const PREFETCHED_DELAY: Duration = Duration::from_secs(1);

/// The location of the content that a new descriptor reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReaderContent {
    /// On datanodes.
    Remote,
    /// In memory until the file is closed.
    Inline,
    /// In memory, where the next open finds it without a registration.
    Prefetched,
}

/// A reference to an open file, released on drop.
#[derive(Debug)]
pub(crate) struct FileHold {
    holds: Arc<HoldRegistry>,
    inode: InodeId,
    access: HoldAccess,
    _memory: Option<OwnedSemaphorePermit>,
}

impl FileHold {
    /// Keeps the memory of prefetched content reserved until the file is closed.
    pub(super) fn with_memory(mut self, memory: OwnedSemaphorePermit) -> Self {
        self._memory = Some(memory);
        self
    }
}

impl Drop for FileHold {
    fn drop(&mut self) {
        self.holds.close(self.inode, self.access);
    }
}

#[derive(Debug)]
pub(crate) struct HoldRegistry {
    client: Client,
    coherence: Arc<Coherence>,
    state: Mutex<HoldTable>,
    closed: Notify,
    permits: Semaphore,
    /// Ends the delay of postponed registrations.
    expedite: Notify,
    /// The sequence number below which all registrations have finished.
    registered: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct HoldTable {
    held: HashMap<InodeId, HeldFile>,
    /// The number of files in `held` that are closed.
    lingering: usize,
    /// Whether the last writer of a file has left since the last report.
    has_idle_writers: bool,
    /// The sessions under which files are registered.
    sessions: HashSet<SessionId>,
    releases: Releases,
    /// The numbers of the registrations in progress. `next` is the next number to assign.
    registering: BTreeSet<u64>,
    next: u64,
    scan: ScanDetector,
}

impl HoldTable {
    fn add_reference(&mut self, inode: InodeId, access: HoldAccess) -> &mut HeldFile {
        let held = self.held.entry(inode).or_default();
        held.count += 1;
        held.writers += u32::from(access == HoldAccess::Write);
        self.lingering -= usize::from(held.closed.take().is_some());
        held
    }
}

impl HoldRegistry {
    pub(crate) fn new(client: Client, coherence: Arc<Coherence>) -> Arc<Self> {
        let holds = Arc::new(Self {
            client,
            coherence,
            state: Mutex::default(),
            closed: Notify::new(),
            permits: Semaphore::new(MAX_BATCH),
            expedite: Notify::new(),
            registered: watch::Sender::new(0),
        });
        let weak = Arc::downgrade(&holds);
        tokio::spawn(async move {
            while let Some(holds) = weak.upgrade() {
                if tokio::time::timeout(POLL_INTERVAL, holds.closed.notified()).await.is_ok() {
                    tokio::time::sleep(BATCH_DELAY).await;
                }
                holds.expire();
                holds.report_releases().await;
            }
        });
        holds
    }

    fn lock(&self) -> MutexGuard<'_, HoldTable> {
        self.state.lock()
    }

    fn hold(self: &Arc<Self>, inode: InodeId, access: HoldAccess) -> FileHold {
        FileHold { holds: self.clone(), inode, access, _memory: None }
    }

    /// Holds a file that the caller has already registered.
    pub(crate) fn adopt(self: &Arc<Self>, inode: InodeId, registration: Registration, actor: &Actor) -> FileHold {
        if !client::is_in_snapshot(inode) {
            self.lock().add_reference(inode, registration.access).actor = actor.clone();
            self.record(inode, registration, actor);
        }
        self.hold(inode, registration.access)
    }

    /// Holds a file for reading, and starts its registration.
    ///
    /// During a scan, the registration is postponed if the whole content is in memory: the descriptor stays readable
    /// even if another machine removes the file first.
    pub(crate) fn open_reader(self: &Arc<Self>, inode: InodeId, actor: &Actor, content: ReaderContent) -> FileHold {
        // A handle does not keep a snapshot from being deleted.
        if client::is_in_snapshot(inode) {
            return self.hold(inode, HoldAccess::Read);
        }
        let mut state = self.lock();
        let held = state.add_reference(inode, HoldAccess::Read);
        if held.writers == 0 {
            held.actor = actor.clone();
        }
        // The registration of a writer may still fail.
        let is_first = held.count - held.writers == 1;
        match held.registration {
            None if is_first => {
                let due = match content {
                    ReaderContent::Remote => None,
                    ReaderContent::Inline => state.scan.count_open(Instant::now()),
                    ReaderContent::Prefetched => Some(Instant::now() + PREFETCHED_DELAY),
                };
                drop(state);
                let opener = (content == ReaderContent::Inline && due.is_some()).then(|| actor.clone());
                self.start_registration(inode, due, opener);
            }
            // The registration of the first handle may be postponed, and this one is not covered by the cached content.
            None if content == ReaderContent::Remote => self.expedite.notify_waiters(),
            None | Some(_) => {}
        }
        self.hold(inode, HoldAccess::Read)
    }

    /// Holds a file for reading if it is registered.
    pub(crate) fn reopen(self: &Arc<Self>, inode: InodeId) -> Option<FileHold> {
        let mut state = self.lock();
        state.held.get(&inode)?.registration?;
        state.add_reference(inode, HoldAccess::Read);
        Some(self.hold(inode, HoldAccess::Read))
    }

    /// Holds a file for writing, and waits for its registration. `client` must have the rights of `actor`.
    /// Also returns the current attributes of the file, if that took a request.
    pub(crate) async fn open_writer(
        self: &Arc<Self>,
        client: &Client,
        inode: InodeId,
        actor: &Actor,
    ) -> Result<(FileHold, Option<Attributes>), client::Error> {
        let is_registered = {
            let mut state = self.lock();
            let held = state.add_reference(inode, HoldAccess::Write);
            held.actor = actor.clone();
            held.is_registered_for(HoldAccess::Write)
        };
        let hold = self.hold(inode, HoldAccess::Write);
        if is_registered {
            return Ok((hold, None));
        }
        let (sender, result) = oneshot::channel();
        let holds = self.clone();
        let client = client.clone();
        let actor = actor.clone();
        // If `open` is interrupted, the handle must still be recorded, or nothing would close it.
        spawn_eagerly(async move { drop(sender.send(holds.register_writer(&client, inode, &actor).await)) });
        result.await.expect("the task runs as long as the runtime").map(|attributes| (hold, Some(attributes)))
    }

    /// Records a new cluster handle. If the file already has one, the redundant handle is released.
    fn record(self: &Arc<Self>, inode: InodeId, new: Registration, actor: &Actor) {
        let mut state = self.lock();
        self.watch_session(&mut state, new.session);
        let linger_start = self.may_linger(&state, inode).filter(|_| new.access == HoldAccess::Read);
        let HoldTable { held, lingering, releases, has_idle_writers, .. } = &mut *state;
        let redundant = match held.entry(inode) {
            Entry::Occupied(held) => {
                let held = held.into_mut();
                let is_covered = held.belongs_to(new.session) && held.is_registered_for(new.access);
                let redundant = if is_covered { Some(new) } else { held.registration.replace(new) };
                *has_idle_writers |= held.is_idle_writer();
                redundant
            }
            // The file was closed during the registration.
            Entry::Vacant(held) if linger_start.is_some() => {
                held.insert(HeldFile {
                    actor: actor.clone(),
                    registration: Some(new),
                    closed: linger_start,
                    ..HeldFile::default()
                });
                *lingering += 1;
                None
            }
            Entry::Vacant(_) => Some(new),
        };
        if let Some(redundant) = redundant {
            releases.close(inode, redundant);
            self.closed.notify_one();
        }
    }

    /// Registers the files of a session again when it ends.
    fn watch_session(self: &Arc<Self>, state: &mut HoldTable, session: SessionId) {
        if !state.sessions.insert(session) {
            return;
        }
        let holds = Arc::downgrade(self);
        let client = self.client.clone();
        tokio::spawn(async move {
            client.session_ended(session).await;
            if let Some(holds) = holds.upgrade() {
                holds.reregister(session);
            }
        });
    }

    fn reregister(self: &Arc<Self>, session: SessionId) {
        let mut state = self.lock();
        let HoldTable { held, lingering, sessions, .. } = &mut *state;
        sessions.remove(&session);
        held.retain(|_, held| {
            let is_expired = held.closed.is_some() && held.belongs_to(session);
            *lingering -= usize::from(is_expired);
            !is_expired
        });
        let mut lost = Vec::new();
        for (inode, held) in held.iter_mut().filter(|(_, held)| held.belongs_to(session)) {
            held.registration = None;
            held.renewals += 1;
            lost.push(*inode);
        }
        drop(state);
        lost.into_iter().for_each(|inode| self.start_registration(inode, None, None));
    }

    /// Waits until every file that was opened here before is registered.
    pub(crate) async fn wait_for_registrations(&self) {
        let next = self.lock().next;
        self.expedite.notify_waiters();
        let mut registered = self.registered.subscribe();
        registered.wait_for(|watermark| *watermark >= next).await.expect("self owns the sender");
    }

    /// Returns the current time and the name of a file that is closed now, if it may stay registered.
    fn may_linger(&self, state: &HoldTable, inode: InodeId) -> Option<(Instant, WatchedName)> {
        // An unwatched file must not linger: its removal would go unnoticed, and its space would stay allocated.
        let name = self.coherence.watched_name(inode)?;
        (state.lingering < MAX_LINGERING).then(|| (Instant::now(), name))
    }

    fn close(&self, inode: InodeId, access: HoldAccess) {
        let mut state = self.lock();
        let linger_start = self.may_linger(&state, inode);
        let HoldTable { held: files, lingering, releases, has_idle_writers, .. } = &mut *state;
        let Some(held) = files.get_mut(&inode) else { return };
        held.count -= 1;
        held.writers -= u32::from(access == HoldAccess::Write);
        if held.is_idle_writer() {
            *has_idle_writers = true;
            self.closed.notify_one();
        }
        if held.count > 0 {
            return;
        }
        // An idle writer stays until the next report, so that a loop of opens and closes needs few requests.
        if linger_start.is_some() && held.registration.is_some() {
            held.closed = linger_start;
            *lingering += 1;
        } else if let Some(registration) = files.remove(&inode).and_then(|held| held.registration) {
            releases.close(inode, registration);
            self.closed.notify_one();
        }
    }

    /// Notes that a name was removed through this mount, so that a lingering file frees its space soon.
    pub(crate) fn record_removal(&self) {
        if self.lock().lingering > 0 {
            self.closed.notify_one();
        }
    }

    /// Makes idle writers readers, and releases the files that were closed some time ago or have changed since.
    fn expire(&self) {
        let mut state = self.lock();
        let HoldTable { held, lingering, releases, has_idle_writers, .. } = &mut *state;
        if !mem::take(has_idle_writers) && *lingering == 0 {
            return;
        }
        held.retain(|inode, held| {
            let is_idle_writer = held.is_idle_writer();
            let Some(registration) = &mut held.registration else { return true };
            let may_stay =
                |(since, name): (Instant, _)| since.elapsed() < LINGER && self.coherence.has_kept_name(*inode, name);
            if held.closed.is_none_or(may_stay) {
                if is_idle_writer {
                    releases.downgrade(*inode, registration);
                }
                return true;
            }
            *lingering -= 1;
            releases.close(*inode, *registration);
            false
        });
    }

    /// Registers an open file. Unless it is postponed, the request is sent before this returns, so that it precedes any removal that the
    /// program causes on another machine.
    /// `opener` is passed to [`Self::register`].
    fn start_registration(self: &Arc<Self>, inode: InodeId, due: Option<Instant>, opener: Option<Actor>) {
        let holds = self.clone();
        spawn_eagerly(async move {
            // Subscribe before taking a number, so that a caller who waits for that number ends the delay.
            let expedited = holds.expedite.notified();
            let number = {
                let mut state = holds.lock();
                let number = state.next;
                state.next += 1;
                state.registering.insert(number);
                number
            };
            if let Some(due) = due {
                let _ = tokio::time::timeout_at(due.into(), expedited).await;
            }
            // Boxed, because thousands of postponed tasks may wait at a time.
            Box::pin(holds.register(inode, opener)).await;
            let mut state = holds.lock();
            if let Some(held) = state.held.get_mut(&inode) {
                held.renewals = held.renewals.saturating_sub(1);
            }
            state.registering.remove(&number);
            holds.registered.send_replace(state.registering.first().copied().unwrap_or(state.next));
        });
    }

    /// Opens the cluster handle of a file. With `opener`, even a closed file is registered, so that the next scan needs
    /// no request.
    async fn register(self: &Arc<Self>, inode: InodeId, opener: Option<Actor>) {
        let _permit = self.permits.acquire().await.expect("the semaphore is never closed");
        let (actor, has_writers) = {
            let state = self.lock();
            match state.held.get(&inode) {
                Some(held) => (held.registration.is_none().then(|| held.actor.clone()), held.writers > 0),
                None => (opener.filter(|_| self.may_linger(&state, inode).is_some()), false),
            }
        };
        let Some(actor) = actor else { return };
        let client = actor.client(&self.client);
        // A file that cannot be written any more must still stay readable.
        if has_writers && self.register_writer(&client, inode, &actor).await.is_ok() {
            return;
        }
        match client.open_handle(inode, HandleOptions::default()).await {
            Ok((_, session)) => self.record(inode, Registration { session, access: HoldAccess::Read }, &actor),
            // The file was removed first. The next read reports the error.
            Err(error) => debug!(%inode, %error, "cannot register an open file"),
        }
    }

    async fn register_writer(
        self: &Arc<Self>,
        client: &Client,
        inode: InodeId,
        actor: &Actor,
    ) -> Result<Attributes, client::Error> {
        let (attributes, session) = client.open_writer_handle(inode).await?;
        self.record(inode, Registration { session, access: HoldAccess::Write }, actor);
        Ok(attributes)
    }

    async fn report_releases(&self) {
        let releases = mem::take(&mut self.lock().releases).0;
        let parts = releases.iter().flat_map(|(session, files)| files.chunks(MAX_BATCH).map(|files| (*session, files)));
        for (session, files) in parts.collect::<Vec<_>>() {
            match self.client.release_handles(session, files).await {
                Ok(()) => {}
                // One of the opens was a deferred change that was lost, so release the handles individually.
                Err(error) if error.code() == Code::InvalidArgument => {
                    join_all(files.chunks(1).map(|file| self.client.release_handles(session, file))).await;
                }
                // The cluster closes the handles when the session ends.
                Err(error) => debug!(%error, files = files.len(), "cannot report closed files"),
            }
        }
    }
}

impl WriterRegistry for HoldRegistry {
    fn session_of(&self, inode: InodeId) -> BoxFuture<'_, Option<SessionId>> {
        Box::pin(async move {
            let mut registered = self.registered.subscribe();
            loop {
                let (renewals, registration) =
                    self.lock().held.get(&inode).map(|held| (held.renewals, held.registration))?;
                if renewals == 0 {
                    return registration.filter(|known| known.access == HoldAccess::Write).map(|known| known.session);
                }
                registered.changed().await.expect("self owns the sender");
            }
        })
    }
}

/// Runs a task up to its first wait, and spawns the rest.
fn spawn_eagerly(task: impl Future<Output = ()> + Send + 'static) {
    let mut task = Box::pin(task);
    if task.as_mut().now_or_never().is_none() {
        tokio::spawn(task);
    }
}
