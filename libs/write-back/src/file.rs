//! A file that is open here, shared by all handles of it.
//!
//! Invariants:
//! 1. What was written is read back at once through any handle of this mount: what is dirty lies over what the cluster has.
//! 2. Batches are committed in the order in which they were frozen, however long each takes to be stored.
//! 3. After [`File::flush`] everything that was written before is durable and can be seen by every client.
//! 4. A file whose data was refused stays failed until its last handle is gone: nobody is told that it is safe.
//! 5. Data that cannot be stored for the moment is kept and retried. Programs that wait for it get an error after a timeout.
//! 6. Data that was written under a lock is stored only while the session that holds the lock lives.
//! 7. Each dirty byte has its permit of the budget, from `write` until it is committed or given up.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Instant, SystemTime};

use client::{Attributes, Client, ContentOptions, ExtentMap, FileReader};
use futures::FutureExt as _;
use tokio::sync::{Notify, watch};
use tracing::warn;
use types::{Code, InodeId, SessionId, Timestamp};

use crate::actor::Actor;
use crate::append::Appends;
use crate::cache::{AttributeCache, Ticket};
use crate::dirty::{self, Batch, Dirty};
use crate::error::{Cause, Error};
use crate::store::{self, Target};
use crate::write_back::WriteBack;

/// A run of this length is on its way at once; none is longer, so it is what a block of a large file holds.
const RUN: usize = 16 << 20;

#[derive(Debug)]
pub struct File {
    pub inode: InodeId,
    client: Client,
    coherence: Arc<dyn AttributeCache>,
    pub(crate) write_back: Arc<WriteBack>,
    state: Mutex<State>,
    pub(crate) progress: watch::Sender<Progress>,
    /// A part of what is appended has come, or somebody waits for it.
    pub(crate) part: Notify,
}

/// How far storing has come.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Progress {
    /// How many pieces of data that were appended are in the cluster, or never will be.
    pub(crate) appended: u64,
    /// The id of the batch that may be committed next (invariant 2).
    turn: u64,
    /// The error that waiting programs get while nothing can be stored (invariant 5).
    pub(crate) stalled: Option<Cause>,
}

/// What the identity of a writer means for its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Writer {
    /// The write clears setuid and setgid.
    pub clear_suid: bool,
    /// The session under which the writer holds locks (invariant 6).
    pub session: Option<SessionId>,
}

/// A batch, and the session that it depends on (invariant 6).
struct Frozen {
    batch: Batch,
    session: Option<SessionId>,
}

#[derive(Debug)]
pub(crate) struct State {
    dirty: Dirty,
    pub(crate) appends: Appends,
    /// As the cluster last told.
    attributes: Attributes,
    /// When the newest dirty byte was written.
    pub(crate) written: Option<SystemTime>,
    /// When the oldest was.
    pub(crate) dirty_since: Option<Instant>,
    /// Somebody has written who may not leave setuid and setgid on the file.
    clear_suid: bool,
    /// The session on which all data depends that is dirty and not frozen.
    session: Option<SessionId>,
    /// Knows where the committed bytes are; let go when they change.
    map: Option<Map>,
    /// When `attributes` were requested, or an older version of which all changes are known.
    asked: Option<Ticket>,
    /// Counts the times that `map` was let go.
    version: u64,
    pub(crate) failed: Option<Cause>,
    /// Batches frozen so far.
    frozen: u64,
    /// Who last opened it for reading, and for writing.
    reader: Actor,
    writer: Actor,
}

/// What the cluster said of where the bytes are, and when.
#[derive(Debug, Clone)]
struct Map {
    reader: Arc<FileReader>,
    ticket: Ticket,
    asked: Instant,
}

/// Setuid and setgid.
const PRIVILEGES: u32 = 0o6000;

impl File {
    pub fn new(
        client: Client,
        coherence: Arc<dyn AttributeCache>,
        write_back: Arc<WriteBack>,
        attributes: Attributes,
    ) -> Arc<Self> {
        let state = State {
            dirty: Dirty::default(),
            appends: Appends::default(),
            attributes,
            written: None,
            dirty_since: None,
            clear_suid: false,
            session: None,
            map: None,
            asked: None,
            version: 0,
            failed: None,
            frozen: 0,
            reader: Actor::default(),
            writer: Actor::default(),
        };
        let inode = state.attributes.inode;
        let progress = watch::Sender::default();
        Arc::new(Self { inode, client, coherence, write_back, state: Mutex::new(state), progress, part: Notify::new() })
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn read_as(&self, actor: Actor) {
        self.lock().reader = actor;
    }

    /// The owner stays the writer: only that one can still store data after a change of the mode.
    pub fn write_as(&self, actor: Actor) {
        let mut state = self.lock();
        if state.writer.user().is_none_or(|user| user.uid != state.attributes.uid) {
            state.writer = actor;
        }
    }

    fn reader(&self) -> Client {
        let state = self.lock();
        if state.reader.user().is_some() { &state.reader } else { &state.writer }.client(&self.client)
    }

    /// Returns a client of the mount with the rights of the file's writer.
    pub(crate) fn writer(&self, client: &Client) -> Client {
        self.lock().writer.client(client)
    }

    /// `attributes` as the cluster told them, with what is dirty here on top.
    pub fn seen(&self, attributes: Attributes) -> Attributes {
        let mut state = self.lock();
        // An answer that was overtaken. The cluster's times never run backwards.
        if attributes.ctime < state.attributes.ctime {
            return state.seen();
        }
        if state.attributes.length != attributes.length || state.attributes.ctime != attributes.ctime {
            state.let_go();
        }
        state.attributes = attributes;
        state.seen()
    }

    /// Takes in written bytes. Waits for memory, and until what was appended before has found its place.
    pub async fn write(self: &Arc<Self>, offset: u64, data: &[u8], writer: Writer) -> Result<(), Error> {
        self.settle().await?;
        self.write_back.reserve(data.len()).await?;
        let batches = {
            let mut state = self.lock();
            if let Some(cause) = state.failed {
                self.write_back.give_back(data.len() as u64);
                return Err(cause.into());
            }
            let others = if state.session == writer.session { None } else { state.freeze(0) };
            state.session = writer.session;
            let before = state.dirty.bytes();
            state.dirty.write(offset, data, RUN);
            let grown = state.dirty.bytes() - before;
            self.write_back.give_back(data.len() as u64 - grown);
            state.written = Some(SystemTime::now());
            state.dirty_since.get_or_insert_with(Instant::now);
            state.clear_suid |= writer.clear_suid;
            [others, state.freeze(RUN)]
        };
        self.write_back.note(self);
        batches.into_iter().flatten().for_each(|frozen| self.store(frozen));
        Ok(())
    }

    /// Takes in what is known at an `open`: the attributes as of `ticket`, and maybe where the bytes are.
    pub fn opened(&self, reader: Option<FileReader>, ticket: Ticket) {
        let mut state = self.lock();
        state.asked = state.asked.max(Some(ticket));
        let Some(reader) = reader else { return };
        // Answers may overtake each other.
        if state.map.as_ref().is_none_or(|known| known.ticket <= ticket)
            && reader.attributes().ctime >= state.attributes.ctime
        {
            state.map = Some(Map { reader: Arc::new(reader), ticket, asked: Instant::now() });
        }
    }

    /// Reads into `buffer`; less only at the end of the file.
    pub async fn read(self: &Arc<Self>, offset: u64, buffer: &mut [u8]) -> Result<usize, Error> {
        self.settle().await?;
        let (pieces, covered, dirty_end) = {
            let (state, length) = (self.lock(), buffer.len() as u64);
            (state.dirty.pieces(offset, length), state.dirty.covers(offset, length), state.dirty.end())
        };
        if covered {
            dirty::overlay(&pieces, offset, buffer);
            return Ok(buffer.len());
        }
        let mut map = self.map(false).await?;
        let (length, filled) = loop {
            let length = map.reader.attributes().length.get().max(dirty_end).saturating_sub(offset);
            let length = usize::try_from(length).map_or(buffer.len(), |length| length.min(buffer.len()));
            match map.reader.read_at(offset, &mut buffer[..length]).await {
                Ok(filled) => break (length, filled),
                Err(error) => {
                    // The file may have been changed since the map was drawn: once more, with another.
                    let again = self.map(true).await?;
                    if again.ticket == map.ticket {
                        return Err(error.into());
                    }
                    map = again;
                }
            }
        };
        // Behind what is committed there is a hole up to what is dirty.
        buffer[filled..length].fill(0);
        dirty::overlay(&pieces, offset, &mut buffer[..length]);
        Ok(length)
    }

    /// The attributes that the cluster has, with the time of the request, unless something is not stored.
    pub fn stored_attributes(&self) -> Option<(Attributes, Ticket)> {
        let state = self.lock();
        let is_stored = state.dirty.is_empty() && state.appends.is_empty() && state.failed.is_none();
        state.asked.filter(|_| is_stored).map(|asked| (state.attributes.clone(), asked))
    }

    /// It was read through this mount.
    pub fn note_read(&self, note: impl FnOnce(&Attributes, &Actor) -> Option<Timestamp>) {
        let mut state = self.lock();
        if let Some(at) = note(&state.attributes, &state.reader) {
            state.attributes.atime = at;
        }
    }

    /// Where the committed bytes are. `again`: what is known was of no use.
    async fn map(&self, again: bool) -> Result<Map, Error> {
        let (version, ticket, outdated) = {
            let (mut state, ticket) = (self.lock(), self.coherence.ticket());
            if again && state.map.is_some() {
                state.let_go();
            }
            if let Some(known) = state.map.as_ref().filter(|known| self.holds(known)) {
                return Ok(known.clone());
            }
            (state.version, ticket, state.map.clone())
        };
        let reader = match (self.reader().open(self.inode).await, outdated) {
            // Another machine removed the file before the cluster knew that it is open here.
            (Err(error), Some(outdated)) if error.code() == Code::NotFound => return Ok(outdated),
            (reader, _) => Arc::new(reader?),
        };
        let map = Map { reader, ticket, asked: Instant::now() };
        let mut state = self.lock();
        if state.version == version && state.map.as_ref().is_none_or(|known| known.ticket <= ticket) {
            state.map = Some(map.clone());
        }
        Ok(map)
    }

    /// Whether a map may still be used: nothing else is told, or it is young.
    fn holds(&self, map: &Map) -> bool {
        self.coherence.is_fresh(self.inode, map.ticket) || map.asked.elapsed() <= self.coherence.unwatched_lifetime()
    }

    /// Stores everything that is dirty and waits until the cluster has it (invariant 3), unless that takes nothing (invariant 5).
    pub async fn flush(self: &Arc<Self>) -> Result<(), Error> {
        self.settle().await?;
        let frozen = self.start_storing();
        self.reach(|progress| progress.turn >= frozen).await?;
        self.check()
    }

    /// Waits until all is stored that was written before, but for what was appended, however long that takes.
    pub(crate) async fn runs_stored(self: &Arc<Self>) -> Result<(), Error> {
        let frozen = self.start_storing();
        self.passed(|progress| progress.turn >= frozen).await;
        self.check()
    }

    /// Starts to store what was written until now, but for what was appended. Gives the turn that comes after that.
    pub(crate) fn start_storing(self: &Arc<Self>) -> u64 {
        let (batch, frozen) = {
            let mut state = self.lock();
            let batch = state.freeze(0);
            (batch, state.frozen)
        };
        batch.into_iter().for_each(|frozen| self.store(frozen));
        frozen
    }

    fn check(&self) -> Result<(), Error> {
        self.lock().failed.map_or(Ok(()), |cause| Err(cause.into()))
    }

    pub(crate) async fn passed(&self, is_there: impl Fn(&Progress) -> bool) -> Progress {
        let mut progress = self.progress.subscribe();
        *progress.wait_for(is_there).await.expect("the sender is in this file")
    }

    /// Waits for progress on behalf of a program: fails while nothing can be stored.
    pub(crate) async fn reach(&self, is_there: impl Fn(&Progress) -> bool) -> Result<(), Error> {
        let progress = self.passed(|progress| is_there(progress) || progress.stalled.is_some()).await;
        match progress.stalled {
            Some(cause) if !is_there(&progress) => Err(cause.into()),
            _ => Ok(()),
        }
    }

    /// Has waiting programs get an error until something is stored.
    pub(crate) fn stall(&self, cause: Cause) {
        self.progress.send_modify(|progress| progress.stalled = Some(cause));
    }

    /// Changes the length. What is dirty is stored before, so that it keeps its place among the changes.
    pub async fn truncate(self: &Arc<Self>, length: u64, clear_suid: bool) -> Result<Attributes, Error> {
        self.flush().await?;
        let options = ContentOptions { clear_suid, ..ContentOptions::default() };
        let attributes = self.writer(&self.client).truncate(self.inode, length, options).await?;
        self.lock().let_go();
        self.changed_with(options);
        Ok(self.seen(attributes))
    }

    /// Makes it at least so long.
    pub async fn extend(self: &Arc<Self>, length: u64, clear_suid: bool) -> Result<(), Error> {
        self.flush().await?;
        // As the cluster has it now: what others appended must not be cut off.
        let there = self.writer(&self.client).lstat(self.inode).await?.length.get();
        self.truncate(length.max(there), clear_suid).await?;
        Ok(())
    }

    /// Makes a range read as zeros; the length stays.
    pub async fn punch(self: &Arc<Self>, offset: u64, length: u64, clear_suid: bool) -> Result<(), Error> {
        self.flush().await?;
        let options = ContentOptions { clear_suid, ..ContentOptions::default() };
        let attributes = self.writer(&self.client).punch(self.inode, offset, length, options).await?;
        self.lock().let_go();
        self.changed_with(options);
        self.seen(attributes);
        Ok(())
    }

    /// Has this file share a range of another, or of itself.
    pub async fn clone_from(
        self: &Arc<Self>,
        from: &Arc<Self>,
        range: (u64, u64),
        offset: u64,
        clear_suid: bool,
    ) -> Result<(), Error> {
        from.flush().await?;
        self.flush().await?;
        let options = ContentOptions { clear_suid, ..ContentOptions::default() };
        let attributes = self.writer(&self.client).clone_range(from.inode, range, self.inode, offset, options).await?;
        self.lock().let_go();
        self.changed_with(options);
        self.seen(attributes);
        Ok(())
    }

    /// Where the data is, from `offset` on: the cluster's map, once it has everything.
    pub async fn extents(self: &Arc<Self>, offset: u64) -> Result<ExtentMap, Error> {
        self.flush().await?;
        Ok(self.reader().extents(self.inode, offset).await?)
    }

    /// Whether it has setuid or setgid, as far as this mount knows.
    pub fn has_privileges(&self) -> bool {
        self.lock().attributes.mode & PRIVILEGES != 0
    }

    /// An upper bound of the bytes below `end` that have no storage yet: those behind the end of the file, and holes.
    pub fn missing(&self, end: u64) -> u64 {
        let seen = self.lock().seen();
        end.saturating_sub(seen.length.get()).saturating_add(seen.holes.get())
    }

    /// Returns the last known attributes, including the effect of dirty data.
    pub fn attributes(&self) -> Attributes {
        self.lock().seen()
    }

    pub fn length(&self) -> u64 {
        self.lock().seen().length.get()
    }

    pub fn replication(&self) -> u8 {
        self.lock().attributes.replication
    }

    pub fn dirty_since(&self) -> Option<Instant> {
        self.lock().dirty_since
    }

    /// Starts to store a batch: side by side with others, committed in its turn (invariant 2).
    fn store(self: &Arc<Self>, frozen: Frozen) {
        let file = self.clone();
        self.write_back.spawn(async move {
            let options = {
                let mut state = file.lock();
                let clear_suid = std::mem::take(&mut state.clear_suid);
                ContentOptions { mtime: state.written.map(Timestamp::from), clear_suid, durability: None }
            };
            let attempt = || file.store_once(&frozen, options).boxed();
            let committed = file.write_back.persist(&file, frozen.session, attempt).await;
            file.finish(&frozen, committed);
        });
    }

    pub(crate) fn target(&self) -> Target {
        Target::of(&self.lock().attributes)
    }

    async fn store_once(&self, frozen: &Frozen, options: ContentOptions) -> Result<Attributes, Error> {
        let client = self.write_back.client(frozen.session);
        let target = self.target();
        let stored = {
            let _permit = self.write_back.upload().await;
            store::prepare(&client, target, &frozen.batch).await
        };
        self.passed(|progress| progress.turn == frozen.batch.id).await;
        self.check()?;
        store::commit(&self.writer(&client), target, stored?, options).await
    }

    /// The kernel may have been told a guess.
    pub(crate) fn changed(&self) {
        self.coherence.invalidate_attributes(self.inode);
    }

    /// The kernel learns of sizes and times by itself, and not of a mode that lost setuid and setgid.
    fn changed_with(&self, options: ContentOptions) {
        if options.clear_suid {
            self.changed();
        }
    }

    /// Records a failure to store data. Programs get the first one (invariant 4); a lost lock does not fail the file for other writers.
    pub(crate) fn fail(&self, state: &mut State, failure: &Error, session: Option<SessionId>) {
        if session.is_some() && failure.has_code(Code::SessionExpired) {
            self.write_back.lost(self.inode, failure);
        } else if state.failed.is_none() {
            state.failed = Some(failure.cause());
            self.write_back.lost(self.inode, failure);
        }
    }

    /// A batch is in the cluster, or will never be.
    fn finish(&self, Frozen { batch, session }: &Frozen, committed: Result<Attributes, Error>) {
        let freed = {
            let mut state = self.lock();
            match committed {
                Ok(attributes) => {
                    state.let_go();
                    state.told(attributes);
                }
                Err(failure) => {
                    warn!(inode = %self.inode, bytes = batch.bytes(), ?failure, "written data could not be stored");
                    self.fail(&mut state, &failure, *session);
                }
            }
            let freed = state.dirty.release(batch.id);
            state.settled();
            freed
        };
        self.write_back.give_back(freed);
        self.changed();
        self.settled(|progress| progress.turn += 1);
    }

    /// Something was stored, or given up: whoever waits for that goes on.
    pub(crate) fn settled(&self, note: impl FnOnce(&mut Progress)) {
        self.write_back.progressed();
        self.write_back.settled(self);
        self.progress.send_modify(|progress| {
            progress.stalled = None;
            note(progress);
        });
    }

    /// Clears the failure when a program opens the file and no other has it open: it was reported to the former ones.
    pub fn begin_anew(&self) {
        self.lock().failed = None;
    }
}

impl State {
    pub(crate) fn let_go(&mut self) {
        self.map = None;
        self.version += 1;
    }

    /// As the cluster last told.
    pub(crate) fn committed_length(&self) -> u64 {
        self.attributes.length.get()
    }

    /// Attributes that a change through this mount was answered with.
    pub(crate) fn told(&mut self, attributes: Attributes) {
        self.attributes = attributes;
    }

    /// Something was stored, or given up.
    pub(crate) fn settled(&mut self) {
        if self.dirty.is_empty() && self.appends.is_empty() {
            self.dirty_since = None;
        }
    }

    fn seen(&self) -> Attributes {
        let mut attributes = self.attributes.clone();
        let length = attributes.length.get().max(self.dirty.end()) + self.appends.bytes();
        attributes.length = types::ByteSize::new(length);
        let is_dirty = !self.dirty.is_empty() || !self.appends.is_empty();
        if let Some(written) = self.written.filter(|_| is_dirty) {
            attributes.mtime = attributes.mtime.max(Timestamp::from(written));
            attributes.ctime = attributes.ctime.max(attributes.mtime);
        }
        attributes
    }

    fn freeze(&mut self, shortest: usize) -> Option<Frozen> {
        let batch = self.dirty.freeze(shortest)?;
        self.frozen = batch.id + 1;
        Some(Frozen { batch, session: self.session })
    }
}
