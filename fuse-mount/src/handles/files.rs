//! Open files: what the kernel's handles stand for.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use client::{Attributes, Client, FileReader};
use fuser::{Errno, FileHandle};
use nonpoison::{Mutex, MutexGuard};
use rustix::time::{ClockId, clock_gettime};
use types::{InodeId, WATCHED_NAMES};
use write_back::{Actor, BufferedFile, FOREVER, Outage, WriteBack};

use crate::coherence::{Coherence, Ticket};
use crate::handles::accesses::Accesses;
use crate::handles::admission::Admission;
use crate::handles::closed_files::ClosedFiles;
use crate::handles::holds::{Hold, Holds};
use crate::handles::locks::Locks;
use crate::handles::writers::{LedgerEntry, WriterLedger};
use crate::model::errno::Failure;
use crate::model::flags::Flags;
use crate::model::options::{AccessTimes, Options};

/// Returns the nanoseconds since the start of the machine. A predecessor has opened less than one handle in each, so its numbers are lower.
pub(crate) fn first_handle() -> u64 {
    let now = clock_gettime(ClockId::Boottime);
    now.tv_sec.cast_unsigned() * 1_000_000_000 + now.tv_nsec.cast_unsigned()
}

/// One `open` of a file.
#[derive(Debug)]
pub(crate) struct OpenFile {
    pub(crate) file: Arc<BufferedFile>,
    actor: Actor,
    /// The kernel was told to leave its page cache alone.
    pub(crate) direct: bool,
    /// Opened with `O_SYNC` or `O_DSYNC`.
    pub(crate) synchronous: bool,
    /// Reads through it change the access time.
    pub(crate) notes: bool,
    /// Opened for reading and writing, as a writable shared mapping requires.
    mappable: bool,
    /// Opened by execve(2). The handle stays open while the program runs.
    executes: bool,
    /// The directories whose quotas limit what is written through it.
    pub(crate) bounds: Vec<InodeId>,
    /// Shared with the task that stores what is still dirty when the handle is closed.
    pub(crate) hold: Arc<Hold>,
    /// Shared like the hold.
    pub(crate) ledger_entry: Option<Arc<LedgerEntry>>,
}

/// A file that is open here or has dirty data.
#[derive(Debug)]
struct KnownFile {
    file: Weak<BufferedFile>,
    handles: usize,
}

/// A handle that was opened for a program. Dropped without a reply to the kernel, it closes itself.
#[derive(Debug)]
pub(crate) struct Opening {
    files: Arc<Files>,
    handle: Option<FileHandle>,
}

impl Opening {
    pub(crate) fn new(files: Arc<Files>, handle: FileHandle) -> Self {
        Self { files, handle: Some(handle) }
    }

    /// The kernel gets the reply now.
    pub(crate) fn told(mut self) -> FileHandle {
        self.handle.take().expect("it is taken once")
    }
}

impl Drop for Opening {
    fn drop(&mut self) {
        if let Some(handle) = self.handle.take() {
            let files = self.files.clone();
            tokio::spawn(async move { files.release(handle, None).await });
        }
    }
}

#[derive(Debug)]
pub(crate) struct Files {
    pub(crate) client: Client,
    pub(crate) coherence: Arc<Coherence>,
    pub(crate) outage: Arc<Outage>,
    pub(crate) write_back: Arc<WriteBack>,
    /// Whether access times are kept up at all.
    notes: bool,
    /// Mounted with `-o sync`: writes are durable when they return.
    pub(crate) synchronous: bool,
    open: Mutex<HashMap<u64, Arc<OpenFile>>>,
    by_inode: Mutex<HashMap<InodeId, KnownFile>>,
    /// The number of mappable handles of each file that has any.
    mappable: Mutex<HashMap<InodeId, usize>>,
    pub(crate) closed: ClosedFiles,
    next_handle: AtomicU64,
    pub(crate) holds: Arc<Holds>,
    pub(crate) accesses: Arc<Accesses>,
    pub(crate) locks: Arc<Locks>,
    pub(crate) admission: Admission,
    /// Only a mount with a keeper has one.
    pub(crate) writers: Option<Arc<WriterLedger>>,
}

impl Files {
    pub(crate) fn new(
        client: Client,
        coherence: Arc<Coherence>,
        options: &Options,
        writers: Option<Arc<WriterLedger>>,
    ) -> Self {
        let outage = Outage::new(&client);
        let write_back =
            WriteBack::new(&client, coherence.clone(), outage.clone(), options.write_memory, options.timeout);
        Self {
            holds: Holds::new(client.with_op_timeout(FOREVER), coherence.clone()),
            closed: ClosedFiles::default(),
            accesses: Accesses::new(client.clone(), options.access_times == AccessTimes::Strict),
            admission: Admission::new(client.clone(), coherence.clone(), outage.clone(), write_back.clone()),
            locks: Locks::new(client.clone(), coherence.clone()),
            writers,
            write_back,
            client,
            coherence,
            outage,
            notes: options.access_times != AccessTimes::Ignored && !options.read_only,
            synchronous: options.synchronous,
            open: Mutex::default(),
            by_inode: Mutex::default(),
            mappable: Mutex::default(),
            next_handle: AtomicU64::new(first_handle()),
        }
    }

    /// The file, if a handle of it is open here.
    pub(crate) fn of_inode(&self, inode: InodeId) -> Option<Arc<BufferedFile>> {
        self.by_inode.lock().get(&inode)?.file.upgrade()
    }

    /// Whether a file can have a mapping with pages that the kernel has not sent yet. A mapping keeps its handle open.
    pub(crate) fn is_mappable(&self, inode: InodeId) -> bool {
        self.mappable().contains_key(&inode)
    }

    /// Returns whether a process runs the file through this mount. Visits every open handle.
    pub(crate) fn is_executing(&self, inode: InodeId) -> bool {
        let open = self.open.lock();
        open.values().any(|open| open.executes && open.file.inode == inode)
    }

    pub(crate) fn has_mappable_files(&self) -> bool {
        !self.mappable().is_empty()
    }

    fn mappable(&self) -> MutexGuard<'_, HashMap<InodeId, usize>> {
        self.mappable.lock()
    }

    /// `attributes` as the cluster told them, with what is dirty here on top.
    pub(crate) fn seen(&self, attributes: Attributes) -> Attributes {
        let attributes = self.accesses.seen(attributes);
        match self.of_inode(attributes.inode) {
            Some(file) => file.update_attributes(attributes),
            None => attributes,
        }
    }

    /// Returns the attributes of a file, with the time of their request, if a program has it open or had and they are still the same. Of a file
    /// with several names, the number of names and the time of change may be older.
    pub(crate) fn known(&self, inode: InodeId) -> Option<(Attributes, Ticket)> {
        let known = match self.of_inode(inode) {
            Some(file) => file.stored_attributes()?,
            None => self.closed.get(inode)?,
        };
        // Of changes of a file with more names, nobody is told.
        (known.0.links <= WATCHED_NAMES && self.coherence.is_unchanged(inode, known.1)).then_some(known)
    }

    /// Waits until what was appended to an open file is in the cluster, unless that blocks it. Returns whether anything was stored.
    pub(crate) async fn settle(&self, inode: InodeId) -> Result<bool, Failure> {
        match self.of_inode(inode) {
            Some(file) => Ok(file.settle_appends().await?),
            None => Ok(false),
        }
    }

    /// Opens a handle of a file; with the time at which the attributes were requested, and where its bytes are, if that is known. `place` is the
    /// file, or the directory in which it was created.
    pub(crate) fn open(
        &self,
        attributes: Attributes,
        (reader, ticket): (Option<FileReader>, Option<Ticket>),
        flags: Flags,
        place: InodeId,
        (actor, hold): (Actor, Hold),
    ) -> FileHandle {
        let inode = attributes.inode;
        let file = {
            let mut by_inode = self.by_inode.lock();
            if by_inode.len() == by_inode.capacity() && !by_inode.contains_key(&inode) {
                by_inode.retain(|_, known| known.file.strong_count() > 0);
            }
            let known = by_inode.entry(inode).or_insert_with(|| KnownFile { file: Weak::new(), handles: 0 });
            let file = known.file.upgrade().unwrap_or_else(|| self.write_back.open(attributes.clone()));
            if known.handles == 0 {
                file.clear_failure();
            }
            known.file = Arc::downgrade(&file);
            known.handles += 1;
            file
        };
        self.closed.forget(inode);
        file.update_attributes(attributes);
        if flags.reads() {
            file.read_as(actor.clone());
        }
        if flags.writes() {
            file.write_as(actor.clone());
        }
        if let Some(ticket) = ticket {
            file.opened(reader, ticket);
        }
        let handle = self.next_handle.fetch_add(1, Ordering::Relaxed);
        let bounds = if flags.writes() { self.coherence.bounded_by(place) } else { Vec::new() };
        if flags.writes() {
            self.admission.opened(&bounds);
        }
        let notes = self.notes && !flags.unnoted();
        let direct = flags.direct();
        let synchronous = flags.sync();
        let mappable = flags.reads() && flags.writes();
        if mappable {
            *self.mappable().entry(inode).or_default() += 1;
        }
        let executes = flags.executes();
        let writers = self.writers.as_ref().filter(|_| flags.writes());
        let open = Arc::new(OpenFile {
            file,
            actor,
            direct,
            synchronous,
            notes,
            mappable,
            executes,
            bounds,
            hold: Arc::new(hold),
            ledger_entry: writers.map(|writers| Arc::new(writers.record(inode, FileHandle(handle)))),
        });
        self.open.lock().insert(handle, open);
        FileHandle(handle)
    }

    /// Fails for a handle of a predecessor.
    pub(crate) fn handle(&self, handle: FileHandle) -> Result<Arc<OpenFile>, Failure> {
        let open = self.open.lock();
        open.get(&handle.0).cloned().ok_or_else(|| Errno::ESTALE.into())
    }

    /// To be called for a close or a sync. If the handle is one of a predecessor, its failure tells the program that writes are lost.
    pub(crate) fn acknowledge_loss(&self, inode: InodeId, handle: FileHandle) {
        if let Some(writers) = &self.writers {
            writers.report_loss(inode, Some(handle));
        }
    }

    /// Returns on whose behalf a handle was opened.
    pub(crate) fn actor_of(&self, handle: FileHandle) -> Actor {
        self.handle(handle).map(|open| open.actor.clone()).unwrap_or_default()
    }

    /// A handle is gone.
    pub(crate) fn close(&self, handle: FileHandle) {
        // Held until the handle is counted out.
        let mut by_inode = self.by_inode.lock();
        let closed = self.open.lock().remove(&handle.0);
        let Some(closed) = closed else { return };
        let inode = closed.file.inode;
        let stored = closed.file.stored_attributes();
        if closed.mappable
            && let Entry::Occupied(mut handles) = self.mappable().entry(inode)
        {
            *handles.get_mut() -= 1;
            if *handles.get() == 0 {
                handles.remove();
            }
        }
        if by_inode.get(&inode).is_some_and(|known| known.handles == 1) {
            closed.file.close_journal();
        }
        drop(closed);
        if let Some(known) = by_inode.get_mut(&inode) {
            known.handles -= 1;
            if let Some((attributes, ticket)) = stored.filter(|_| known.handles == 0) {
                self.closed.note(attributes, ticket);
            }
            if known.file.strong_count() == 0 {
                by_inode.remove(&inode);
            }
        }
    }
}
