//! What the kernel keeps of names, attributes and pages, and how it loses that when others change it.
//!
//! Directories in use are watched, and with them the files in them. What is watched the kernel may keep for long; of other
//! things it asks again soon.
//!
//! Invariants, cited by tests:
//! 1. The kernel keeps for long only what is watched: a name and a file through their directory, a directory itself.
//! 2. Nothing is kept for long that was asked for before it was watched, or before the last news of it.
//! 3. News follows the answers that it overtook: an answer is given with the lock held, and news is first noted under it.
//! 4. A directory that is watched no more is forgotten by the kernel first, with what is in it.
//! 5. What is noted here is bounded, except by a count for each inode that the kernel holds. Past the bound, the oldest names are given
//!    up, and the directories that were used least lately; while all of these are in use, no other is watched.
//! 6. Of a directory that was made here, and that nobody else has changed, at least the names that are in it are noted.

mod absent;
mod kept;
mod locator;
mod notices;
mod own;
mod prefetch;
mod prefetched;
mod recent;
mod slot;
mod watches;

use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use client::{Attributes, Client, Event, Kind, Watcher};
use fuser::{INodeNo, Notifier};
use nonpoison::{Mutex, MutexGuard, RwLock};
use tokio::sync::{Notify, mpsc};
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::debug;
use types::{InodeId, Name, SNAPSHOT_DIRECTORY};
pub(crate) use write_back::Ticket;
use write_back::{Actor, AttributeCache};

use kept::{Notice, State};
pub(crate) use notices::Notices;
use notices::{NOTICES, pass_on};
pub(crate) use slot::Slot;
use watches::yield_idle;

use crate::model::attributes::Numbers;
use crate::model::users::UserMap;

/// How often the leader is asked at most, while everything else is answered here.
const PROBED: Duration = Duration::from_secs(1);
/// Directories above each other that are looked at for quotas.
const DEEPEST: usize = 256;
/// Of what is not watched, or if the mount keeps nothing for longer.
const SHORT: Duration = Duration::from_secs(1);

/// What the kernel was told of a directory, from its first entry to the last.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CompleteListing {
    /// When the first was asked for.
    pub(crate) ticket: Ticket,
    /// Since when the kernel has the attributes of all.
    pub(crate) since: Instant,
    pub(crate) entries: u64,
}

/// How long the kernel may keep an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Lifetimes {
    pub(crate) name: Duration,
    pub(crate) attributes: Duration,
}

#[derive(Debug)]
pub(crate) struct Coherence {
    client: Client,
    users: UserMap,
    numbers: Numbers,
    /// Directories above what is mounted, the nearest first.
    above_root: Vec<InodeId>,
    long: Duration,
    short: Duration,
    /// Of names that nothing has.
    absent: Duration,
    state: Mutex<State>,
    watcher: Arc<Watcher>,
    /// Somebody learned whether a directory is watched.
    told: Notify,
    runtime: tokio::runtime::Handle,
    notifier: OnceLock<Notifier>,
    /// Locked for reading while a notice is passed to the kernel.
    passes_notices: RwLock<bool>,
    /// When the leader was last asked whether it is there.
    probed: Mutex<Instant>,
    names: mpsc::Sender<Notice>,
    pages: mpsc::Sender<Notice>,
    given_up: mpsc::Sender<Notice>,
    _stop: DropGuard,
}

impl Coherence {
    /// Must be called on a runtime.
    pub(crate) fn new(
        client: &Client,
        users: UserMap,
        (numbers, above_root): (Numbers, Vec<InodeId>),
        lifetime: Duration,
    ) -> (Arc<Self>, Notices) {
        let (names, names_receiver) = mpsc::channel(NOTICES);
        let (pages, pages_receiver) = mpsc::channel(NOTICES);
        let (given_up, given_up_receiver) = mpsc::channel(NOTICES);
        let stop = CancellationToken::new();
        let coherence = Arc::new(Self {
            client: client.clone(),
            users,
            numbers,
            above_root,
            long: lifetime,
            short: lifetime.min(SHORT),
            absent: lifetime.min(absent::lifetime(&kernel_release())),
            state: Mutex::default(),
            watcher: Arc::new(client.watcher()),
            told: Notify::new(),
            runtime: tokio::runtime::Handle::current(),
            notifier: OnceLock::new(),
            passes_notices: RwLock::new(true),
            probed: Mutex::new(Instant::now()),
            names,
            pages,
            given_up,
            _stop: stop.clone().drop_guard(),
        });
        let listener = listen(Arc::downgrade(&coherence), coherence.watcher.clone());
        let yielder = yield_idle(Arc::downgrade(&coherence), coherence.watcher.clone());
        tokio::spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = listener => {}
                () = yielder => {}
            }
        });
        (coherence, Notices { names: names_receiver, pages: pages_receiver, given_up: given_up_receiver })
    }

    /// Passes news on to the kernel from now on.
    pub(crate) fn serve(self: &Arc<Self>, notifier: Notifier, notices: Notices) -> std::io::Result<()> {
        let Notices { names, pages, given_up } = notices;
        for (name, receiver) in [("fuse-names", names), ("fuse-pages", pages), ("fuse-room", given_up)] {
            let notifier = notifier.clone();
            let coherence = Arc::downgrade(self);
            let run = move || pass_on(receiver, &notifier, &coherence);
            std::thread::Builder::new().name(name.to_owned()).spawn(run)?;
        }
        self.notifier.get_or_init(|| notifier);
        Ok(())
    }

    /// Blocks until no thread passes a notice, and discards all further ones. A notice can wait for a request that a successor must answer.
    pub(crate) fn stop_notices(&self) {
        *self.passes_notices.write() = false;
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn actor_for(&self, directory: InodeId) -> Actor {
        self.lock().places.get(&directory).map(|place| self.users.actor_for_directory(place.owner)).unwrap_or_default()
    }

    /// Returns the client with which the mount itself looks at a directory.
    pub(crate) fn client_for(&self, directory: InodeId) -> Client {
        self.actor_for(directory).client(&self.client)
    }

    /// Has the kernel send the pages of a file that were changed through a mapping. It also drops the cached ones.
    pub(crate) async fn write_out_pages(&self, inode: InodeId) {
        let (Some(notifier), number) = (self.notifier.get().cloned(), self.numbers.to_kernel(inode)) else { return };
        // The call blocks until this mount has replied to the writes.
        let written = tokio::task::spawn_blocking(move || notifier.inval_inode(number, 0, 0)).await;
        if !matches!(written, Ok(Ok(()))) {
            debug!(%inode, ?written, "the kernel did not write out mapped pages");
        }
    }

    /// A directory was made through this mount: until others change it, it is known what is not in it.
    pub(crate) fn made_directory(self: &Arc<Self>, directory: InodeId) {
        let mut state = self.lock();
        self.want(&mut state, directory);
        if state.directories.contains_key(&directory) {
            state.own.made(directory);
        }
    }

    /// To be told before something of that name is asked to be made through this mount.
    pub(crate) fn making(&self, slot: &Slot) {
        self.lock().own.making(slot);
    }

    /// A name was taken away through this mount.
    pub(crate) fn removed(&self, slot: &Slot) {
        self.lock().own.removed(slot);
        self.moved(std::slice::from_ref(slot));
    }

    /// Whether it is certain that there is no such name, though there might be.
    pub(crate) fn is_absent(&self, slot: &Slot) -> bool {
        self.lock().own.is_absent(slot) && Name::new(&slot.name).is_ok() && slot.name != SNAPSHOT_DIRECTORY.as_bytes()
    }

    /// Whether a name stands for something else than a directory, for sure.
    pub(crate) fn is_file(&self, slot: &Slot) -> bool {
        self.lock().is_file(slot)
    }

    /// Has the kernel drop something in its own time, in this order (invariant 4).
    fn notify_later(&self, queue: &mpsc::Sender<Notice>, notices: Vec<Notice>) {
        let queue = queue.clone();
        self.runtime.spawn(async move {
            for notice in notices {
                // Nobody takes it once nothing is mounted any more.
                if queue.send(notice).await.is_err() {
                    return;
                }
            }
        });
    }

    fn make_room_for_names(&self, state: &mut State) {
        let given_up = state.give_up_oldest();
        if !given_up.is_empty() {
            self.notify_later(&self.given_up, given_up);
        }
    }

    /// The kernel has dropped a name for which there was no room.
    fn given_up(&self) {
        self.lock().leaving -= 1;
    }

    /// Answers a request for a name with what has it.
    pub(crate) fn tell_entry(
        self: &Arc<Self>,
        ticket: Ticket,
        slot: &Slot,
        attributes: &Attributes,
        reply: impl FnOnce(Lifetimes),
    ) {
        let mut state = self.lock();
        if attributes.kind == Kind::Directory {
            self.want(&mut state, attributes.inode);
        }
        self.make_room_for_names(&mut state);
        reply(self.lifetimes(state.grant(ticket, slot, attributes, Instant::now())));
    }

    /// Answers a request for a name that nothing has: with how long the kernel may keep that, if it may at all.
    pub(crate) fn tell_absent(&self, ticket: Ticket, slot: &Slot, reply: impl FnOnce(Option<Duration>)) {
        let mut state = self.lock();
        let now = Instant::now();
        let lifetime = self.absent;
        let is_kept = self.long > self.short && state.grant_absence(ticket, slot, now, now + lifetime);
        reply(is_kept.then_some(lifetime));
    }

    /// Answers with entries of one directory, all of them asked for at once.
    pub(crate) fn tell_entries(&self, ticket: Ticket, directory: InodeId, answer: impl FnOnce(PendingReply<'_>)) {
        let mut state = self.lock();
        let now = Instant::now();
        self.make_room_for_names(&mut state);
        answer(PendingReply { coherence: self, state, ticket, directory, now });
    }

    /// Answers with attributes.
    pub(crate) fn tell_attributes(
        self: &Arc<Self>,
        ticket: Ticket,
        attributes: &Attributes,
        reply: impl FnOnce(Duration),
    ) {
        let mut state = self.lock();
        if attributes.kind == Kind::Directory {
            self.want(&mut state, attributes.inode);
            if let Some(place) = state.places.get_mut(&attributes.inode) {
                (place.has_quota, place.owner) = (attributes.quota.is_some(), (attributes.uid, attributes.gid));
            }
        }
        let is_kept = state.grant_attributes(ticket, attributes, Instant::now());
        reply(if is_kept { self.long } else { self.short });
    }

    fn lifetimes(&self, (name, attributes): (bool, bool)) -> Lifetimes {
        let lifetime = |is_kept| if is_kept { self.long } else { self.short };
        Lifetimes { name: lifetime(name), attributes: lifetime(attributes) }
    }

    /// Answers a request to open a file: whether the kernel may use the pages that it has.
    pub(crate) fn tell_opened(&self, inode: InodeId, ticket: Ticket, reply: impl FnOnce(bool)) {
        let mut state = self.lock();
        if !state.lookups.contains_key(&inode) {
            // The kernel has them from a predecessor, and has missed all changes since.
            self.drop_attributes([inode]);
        }
        let is_fresh = state.is_fresh(inode, ticket);
        let has_pages = match state.nodes.get_mut(&inode) {
            Some(node) if is_fresh => std::mem::replace(&mut node.pages, true),
            Some(_) | None => false,
        };
        reply(has_pages);
    }

    /// To be called for what is answered without a request. Who asks for nothing else would not notice for long that no news comes any
    /// more.
    pub(crate) fn probe(&self) {
        let now = Instant::now();
        let mut probed = self.probed.lock();
        if now.duration_since(*probed) >= PROBED {
            *probed = now;
            let client = self.client.clone();
            // Its outcome shows as the loss of the connection, if any.
            self.runtime.spawn(async move { client.probe().await });
        }
    }

    /// Whether attributes that were requested then are still the same, as far as is told, and not changed through this mount either.
    pub(crate) fn is_unchanged(&self, inode: InodeId, ticket: Ticket) -> bool {
        self.lock().is_unchanged(inode, ticket)
    }

    /// This mount changes the attributes of an inode by something else than a write, until the guard is dropped.
    pub(crate) fn changing(&self, inode: InodeId) -> ChangedAttributes<'_> {
        self.lock().changing(inode);
        ChangedAttributes { coherence: self, inode }
    }

    /// To be told before and after extended attributes or access control lists are changed through this mount.
    pub(crate) fn changing_xattrs(&self, inode: InodeId) {
        self.lock().changing_xattrs(inode);
    }

    /// Whether it is certain that something has neither extended attributes nor access control lists; of what is not watched, whether it
    /// had none a moment ago.
    pub(crate) fn is_bare(&self, inode: InodeId) -> bool {
        let state = self.lock();
        state.is_bare(inode) || state.recently_bare.contains(inode, Instant::now(), self.short)
    }

    /// The kernel has been told of all that is in a directory.
    pub(crate) fn listed(&self, directory: InodeId, whole: CompleteListing) {
        let CompleteListing { ticket, since, entries } = whole;
        self.lock().listed(directory, ticket, since, entries);
    }

    /// Since when the kernel has the attributes of all of these in a directory, if it has.
    pub(crate) fn told_since<'a>(&self, directory: InodeId, names: impl Iterator<Item = &'a [u8]>) -> Option<Instant> {
        self.lock().told_since(directory, names, Instant::now())
    }

    /// Whether the kernel may use the list of a directory that it has. Not for quite as long as the attributes of what is in
    /// it: a list of its own brings it no new ones, and they would be asked for one by one.
    pub(crate) fn is_listed(&self, directory: InodeId) -> bool {
        let since = Instant::now().checked_sub(self.long - self.long / 4);
        since.is_some_and(|since| self.lock().is_listed(directory, since))
    }

    /// The kernel has dropped an inode so often. Tells whether it holds it still.
    pub(crate) fn forget(&self, inode: INodeNo, lookups: u64) -> bool {
        let mut state = self.lock();
        let inode = self.numbers.of_kernel(inode);
        state.forget(inode, lookups);
        state.lookups.contains_key(&inode)
    }

    /// Whether the kernel holds an inode: a program may have it open, or as its working directory.
    pub(crate) fn is_held(&self, inode: InodeId) -> bool {
        self.lock().lookups.contains_key(&inode)
    }

    /// Returns the directory above an inode that the kernel holds, if it is known.
    pub(crate) fn parent(&self, inode: InodeId) -> Option<InodeId> {
        self.lock().parent(inode)
    }

    /// An inode and the directories above it, the nearest first, as far as they are known, including those above the mounted one.
    pub(crate) fn above(&self, inode: InodeId) -> Vec<InodeId> {
        let state = self.lock();
        let mut above = vec![inode];
        while above.len() < DEEPEST
            && let Some(last) = above.last().filter(|last| **last != self.numbers.root)
        {
            match state.parent(*last) {
                Some(parent) => above.push(parent),
                None => return above,
            }
        }
        above.extend(&self.above_root);
        above
    }

    /// Those of [`Self::above`] that may have a quota.
    pub(crate) fn bounded_by(&self, inode: InodeId) -> Vec<InodeId> {
        let above = self.above(inode);
        let state = self.lock();
        let may_have = |directory: &InodeId| match state.places.get(directory) {
            Some(place) => place.has_quota,
            // Their quotas are not tracked.
            None => *directory == self.numbers.root || self.above_root.contains(directory),
        };
        above.into_iter().filter(may_have).collect()
    }

    /// Counts a lookup by number, after which the kernel holds the inode.
    pub(crate) fn held(&self, inode: InodeId) {
        *self.lock().lookups.entry(inode).or_default() += 1;
    }

    /// Names were moved or taken away through this mount, which is not told of that: what stood for them is known by
    /// another name now, or by none.
    pub(crate) fn moved(&self, slots: &[Slot]) {
        let mut state = self.lock();
        let mut moved = Vec::new();
        for slot in slots {
            state.clock += 1;
            let clock = state.clock;
            if let Some(directory) = state.directories.get_mut(&slot.directory) {
                directory.news = clock;
                directory.moved = clock;
            }
            if let Some(inode) = state.drop_name(slot) {
                state.places.remove(&inode);
                moved.push(inode);
            }
            state.absent.drop_name(slot);
        }
        drop(state);
        self.drop_attributes(moved);
    }

    /// A name was not made through this mount; or it was, and only the answer is lost. The kernel is to ask for it again.
    pub(crate) fn not_made(&self, slot: Slot) {
        if self.lock().absent.drop_name(&slot) {
            let names = self.names.clone();
            // In its own time: the kernel waits for the answer to what it asked. Nobody takes it once nothing is mounted any more.
            self.runtime.spawn(async move { drop(names.send(Notice::Name(slot)).await) });
        }
    }

    /// The kernel has put bytes into its pages of a file that may belong elsewhere. It is told when what it waits for now is
    /// answered.
    pub(crate) fn misplaced(&self, inode: InodeId) {
        self.invalidate_attributes(inode);
        let pages = self.pages.clone();
        // Nobody takes it once nothing is mounted any more.
        self.runtime.spawn(async move { drop(pages.send(Notice::Pages(inode)).await) });
    }

    /// Attributes are dropped without waiting for any request, unlike names and pages.
    fn drop_attributes(&self, inodes: impl IntoIterator<Item = InodeId>) {
        let Some(notifier) = self.notifier.get() else { return };
        for inode in inodes {
            if let Err(error) = notifier.inval_inode(self.numbers.to_kernel(inode), -1, 0) {
                // Nothing is mounted any more.
                debug!(%inode, %error, "cannot invalidate attributes in the kernel");
                return;
            }
        }
    }

    fn unwatch(&self, directory: InodeId) {
        // It is in use again.
        if self.lock().directories.contains_key(&directory) {
            return;
        }
        let watcher = self.watcher.clone();
        self.runtime.spawn(async move {
            if let Err(error) = watcher.unwatch(directory).await {
                debug!(%directory, %error, "cannot stop watching a directory");
            }
        });
    }

    async fn news(&self, event: Event) {
        let drops = match event {
            Event::Changed(changed) => self.lock().news(changed),
            Event::Everything => self.lock().doubt(),
        };
        self.drop_attributes(drops.attributes);
        for notice in drops.names {
            if self.names.send(notice).await.is_err() {
                return;
            }
        }
        for inode in drops.pages {
            if self.pages.send(Notice::Pages(inode)).await.is_err() {
                return;
            }
        }
    }
}

impl AttributeCache for Coherence {
    fn ticket(&self) -> Ticket {
        Ticket(self.lock().clock)
    }

    fn is_fresh(&self, inode: InodeId, ticket: Ticket) -> bool {
        self.lock().is_fresh(inode, ticket)
    }

    fn unwatched_lifetime(&self) -> Duration {
        self.short
    }

    fn invalidate_attributes(&self, inode: InodeId) {
        self.drop_attributes([inode]);
    }
}

/// Until it is dropped, what the cluster returns of an inode may be older than a change through this mount.
#[derive(Debug)]
pub(crate) struct ChangedAttributes<'a> {
    coherence: &'a Coherence,
    inode: InodeId,
}

impl Drop for ChangedAttributes<'_> {
    fn drop(&mut self) {
        self.coherence.lock().changing(self.inode);
    }
}

/// The version of the kernel.
fn kernel_release() -> String {
    std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default()
}

/// An answer that is being made.
#[derive(Debug)]
pub(crate) struct PendingReply<'a> {
    coherence: &'a Coherence,
    state: MutexGuard<'a, State>,
    ticket: Ticket,
    directory: InodeId,
    now: Instant,
}

impl PendingReply<'_> {
    /// How long the kernel may keep an entry that it is told now.
    pub(crate) fn entry(&mut self, name: &[u8], attributes: &Attributes) -> Duration {
        let slot = Slot { directory: self.directory, name: name.to_vec() };
        let kept = self.coherence.lifetimes(self.state.grant(self.ticket, &slot, attributes, self.now));
        // A program that has removed a file must not find it again.
        if self.state.has_moved(self.directory, self.ticket) { Duration::ZERO } else { kept.name.min(kept.attributes) }
    }

    /// It did not fit any more.
    pub(crate) fn take_back(&mut self, inode: InodeId) {
        self.state.forget(inode, 1);
    }
}

/// Takes news until the client is closed, or nobody wants it.
async fn listen(coherence: Weak<Coherence>, watcher: Arc<Watcher>) {
    while let Some(event) = watcher.next().await {
        let Some(coherence) = coherence.upgrade() else { return };
        coherence.news(event).await;
    }
}
