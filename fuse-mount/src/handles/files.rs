//! The table of open files, by kernel handle and by inode.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use boot_clock::time_since_boot;
use client::{Attributes, Client, FileReader};
use fuser::{Errno, FileHandle};
use nonpoison::{Mutex, MutexGuard};
use tracing::warn;
use types::{InodeId, WATCHED_NAMES};
use write_back::{Actor, BufferedFile, FOREVER, Outage, WriteBack};

use crate::coherence::{CacheTicket, Coherence};
use crate::handles::accesses::AccessTimeBuffer;
use crate::handles::admission::WriteAdmission;
use crate::handles::closed_files::ClosedFiles;
use crate::handles::disabled_users::DisabledUsers;
use crate::handles::holds::{FileHold, HoldRegistry};
use crate::handles::locks::LockManager;
use crate::handles::mount_fence::MountFence;
use crate::handles::open_ahead::OpenAhead;
use crate::handles::uncommitted::UncommittedFiles;
use crate::handles::write_sessions::WriteSessions;
use crate::handles::writers::{LedgerEntry, WriterLedger};
use crate::model::errno::FuseError;
use crate::model::flags::HandleFlags;
use crate::model::options::{AccessTimes, FencingScope, FuseOptions};

/// Returns the first handle number: the nanoseconds since boot. This exceeds all handles of a predecessor, which cannot
/// have opened one per nanosecond.
pub(crate) fn first_handle() -> u64 {
    u64::try_from(time_since_boot().as_nanos()).expect("the machine has run for less than 584 years")
}

/// One `open` of a file.
#[derive(Debug)]
pub(crate) struct OpenFileHandle {
    pub(crate) file: Arc<BufferedFile>,
    pub(super) actor: Actor,
    /// Whether the handle bypasses the page cache.
    pub(crate) direct: bool,
    /// Opened with `O_SYNC` or `O_DSYNC`.
    pub(crate) synchronous: bool,
    /// Whether reads update the access time.
    pub(crate) updates_atime: bool,
    /// Opened for reading and writing, as a writable shared mapping requires.
    mappable: bool,
    /// Opened by execve(2). The handle stays open while the program runs.
    executes: bool,
    /// The directories whose quotas apply to writes through this handle.
    pub(crate) quota_directories: Vec<InodeId>,
    pub(super) write_sessions: WriteSessions,
    /// The reference that keeps the file alive. Shared with the task that flushes dirty data after the handle is
    /// closed.
    pub(crate) hold: Arc<FileHold>,
    /// The record for a successor of this mount, shared like `hold`.
    pub(crate) ledger_entry: Option<Arc<LedgerEntry>>,
    /// Makes a successor drop the pages of the file.
    _open_mark: Option<LedgerEntry>,
}

/// A file that is open here or has dirty data.
#[derive(Debug)]
struct FileTableEntry {
    file: Weak<BufferedFile>,
    handles: usize,
}

/// A handle that was opened for a program. Dropped without a reply to the kernel, it closes itself.
#[derive(Debug)]
pub(crate) struct HandleGuard {
    files: Arc<FileTable>,
    handle: Option<FileHandle>,
}

impl HandleGuard {
    pub(crate) fn new(files: Arc<FileTable>, handle: FileHandle) -> Self {
        Self { files, handle: Some(handle) }
    }

    /// Disarms the guard, and returns the handle for the reply to the kernel.
    pub(crate) fn into_handle(mut self) -> FileHandle {
        self.handle.take().expect("the guard is disarmed only once")
    }
}

impl Drop for HandleGuard {
    fn drop(&mut self) {
        if let Some(handle) = self.handle.take() {
            let files = self.files.clone();
            tokio::spawn(async move { files.release(handle, None).await });
        }
    }
}

/// The open files of a mount, and the services that their IO uses.
#[derive(Debug)]
pub(crate) struct FileTable {
    pub(crate) client: Client,
    pub(crate) coherence: Arc<Coherence>,
    pub(crate) outage: Arc<Outage>,
    pub(crate) write_back: Arc<WriteBack>,
    /// Whether the mount updates access times.
    updates_atime: bool,
    /// Mounted with `-o sync`: writes are durable when they return.
    pub(crate) synchronous: bool,
    open: Mutex<HashMap<u64, Arc<OpenFileHandle>>>,
    by_inode: Mutex<HashMap<InodeId, FileTableEntry>>,
    /// The number of mappable handles of each file that has any.
    mappable: Mutex<HashMap<InodeId, usize>>,
    pub(crate) closed: ClosedFiles,
    pub(super) open_ahead: OpenAhead,
    next_handle: Arc<AtomicU64>,
    pub(crate) holds: Arc<HoldRegistry>,
    pub(crate) accesses: Arc<AccessTimeBuffer>,
    pub(crate) locks: Arc<LockManager>,
    pub(crate) admission: Arc<WriteAdmission>,
    pub(crate) disabled_users: Arc<DisabledUsers>,
    /// The ledger of writers; `None` without a keeper.
    pub(crate) writers: Option<Arc<WriterLedger>>,
    pub(super) uncommitted: Option<Arc<UncommittedFiles>>,
}

impl FileTable {
    pub(crate) fn new(
        client: Client,
        coherence: Arc<Coherence>,
        options: &FuseOptions,
        writers: Option<Arc<WriterLedger>>,
    ) -> Self {
        let outage = Outage::new(&client);
        let next_handle = Arc::new(AtomicU64::new(first_handle()));
        let fence = (options.lost_locks == FencingScope::Mount).then(|| MountFence::new(next_handle.clone()));
        let write_back =
            WriteBack::new(&client, coherence.clone(), outage.clone(), options.write_memory, options.timeout);
        let holds = HoldRegistry::new(client.with_op_timeout(FOREVER), coherence.clone());
        write_back.follow_writers_of(holds.clone());
        Self {
            holds,
            closed: ClosedFiles::default(),
            open_ahead: OpenAhead::new(client.clone(), coherence.clone()),
            accesses: AccessTimeBuffer::new(client.clone(), options.access_times == AccessTimes::Strict),
            admission: WriteAdmission::new(client.clone(), coherence.clone(), outage.clone(), write_back.clone()),
            locks: LockManager::new(client.clone(), coherence.clone(), options.timeout, fence),
            disabled_users: DisabledUsers::new(client.clone(), write_back.clone()),
            uncommitted: writers.clone().map(|ledger| UncommittedFiles::new(client.clone(), ledger)),
            writers,
            write_back,
            client,
            coherence,
            outage,
            updates_atime: options.access_times != AccessTimes::Ignored && !options.read_only,
            synchronous: options.synchronous,
            open: Mutex::default(),
            by_inode: Mutex::default(),
            mappable: Mutex::default(),
            next_handle,
        }
    }

    /// Returns the file if it is open in this mount or still has dirty data.
    pub(crate) fn buffered_file(&self, inode: InodeId) -> Option<Arc<BufferedFile>> {
        self.by_inode.lock().get(&inode)?.file.upgrade()
    }

    /// Returns whether a file can have a mapping with pages that the kernel has not sent yet. A mapping keeps its
    /// handle open.
    pub(crate) fn is_mappable(&self, inode: InodeId) -> bool {
        self.mappable().contains_key(&inode)
    }

    /// Returns whether a process runs the file through this mount. Visits every open handle.
    pub(crate) fn is_executing(&self, inode: InodeId) -> bool {
        let handles = self.open.lock();
        handles.values().any(|open_file| open_file.executes && open_file.file.inode == inode)
    }

    pub(crate) fn has_mappable_files(&self) -> bool {
        !self.mappable().is_empty()
    }

    fn mappable(&self) -> MutexGuard<'_, HashMap<InodeId, usize>> {
        self.mappable.lock()
    }

    /// Returns the cluster's `attributes` with the buffered writes and access time applied.
    pub(crate) fn overlay(&self, attributes: Attributes) -> Attributes {
        let attributes = self.accesses.overlay(attributes);
        match self.buffered_file(attributes.inode) {
            Some(file) => file.update_attributes(attributes),
            None => attributes,
        }
    }

    /// Returns the attributes of an open or recently closed file with their ticket, if they are unchanged. For a file
    /// with several names, the link count and `ctime` may be stale.
    pub(crate) fn cached_attributes(&self, inode: InodeId) -> Option<(Attributes, CacheTicket)> {
        let entry = match self.buffered_file(inode) {
            Some(file) => file.stored_attributes()?,
            None => self.closed.get(inode)?,
        };
        // Watches do not report the changes of files with more names.
        (entry.0.links <= WATCHED_NAMES && self.coherence.is_unchanged(inode, entry.1)).then_some(entry)
    }

    /// Waits until the appends to an open file are stored, unless the file is blocked. Returns whether anything was
    /// stored.
    pub(crate) async fn flush_appends(&self, inode: InodeId) -> Result<bool, FuseError> {
        match self.buffered_file(inode) {
            Some(file) => Ok(file.settle_appends().await?),
            None => Ok(false),
        }
    }

    /// Opens a handle. `reader` and `ticket` are the file's block map and the ticket of its attributes, if available.
    /// `place` is the file, or the directory in which it was created.
    pub(crate) fn open(
        &self,
        attributes: Attributes,
        (reader, ticket): (Option<FileReader>, Option<CacheTicket>),
        flags: HandleFlags,
        place: InodeId,
        (actor, hold): (Actor, FileHold),
    ) -> FileHandle {
        let inode = attributes.inode;
        let file = {
            let mut by_inode = self.by_inode.lock();
            if by_inode.len() == by_inode.capacity() && !by_inode.contains_key(&inode) {
                by_inode.retain(|_, entry| entry.file.strong_count() > 0);
            }
            let entry = by_inode.entry(inode).or_insert_with(|| FileTableEntry { file: Weak::new(), handles: 0 });
            let file = entry.file.upgrade().unwrap_or_else(|| self.write_back.open(attributes.clone()));
            if entry.handles == 0 {
                file.clear_failure();
                self.coherence.record_open(&attributes, &actor);
            }
            entry.file = Arc::downgrade(&file);
            entry.handles += 1;
            file
        };
        // The file is in the table by now, so no new prefetch of it can start.
        if flags.writes() || flags.truncate() {
            self.open_ahead.discard(inode);
        }
        self.coherence.record_use(inode);
        self.closed.forget(inode);
        file.update_attributes(attributes);
        if flags.reads() {
            file.read_as(actor.clone());
        }
        if flags.writes() {
            self.write_as(&file, actor.clone());
        }
        if let Some(ticket) = ticket {
            file.opened(reader, ticket);
        }
        let handle = self.next_handle.fetch_add(1, Ordering::Relaxed);
        let quota_directories = if flags.writes() { self.coherence.quota_ancestors(place) } else { Vec::new() };
        if flags.writes() {
            self.admission.opened(&quota_directories);
        }
        let updates_atime = self.updates_atime && !flags.no_atime();
        let direct = flags.direct();
        let synchronous = flags.sync();
        let mappable = flags.reads() && flags.writes();
        if mappable {
            *self.mappable().entry(inode).or_default() += 1;
        }
        let executes = flags.executes();
        let writers = self.writers.as_ref().filter(|_| flags.writes());
        let open_file = Arc::new(OpenFileHandle {
            file,
            actor,
            direct,
            synchronous,
            updates_atime,
            mappable,
            executes,
            quota_directories,
            write_sessions: WriteSessions::default(),
            hold: Arc::new(hold),
            ledger_entry: writers.map(|writers| Arc::new(writers.reserve(inode, FileHandle(handle)))),
            _open_mark: self.writers.as_ref().map(|writers| writers.mark_open(inode)),
        });
        self.open.lock().insert(handle, open_file);
        FileHandle(handle)
    }

    /// Returns an open handle. Fails with `ESTALE` for a handle of a predecessor.
    pub(crate) fn handle(&self, handle: FileHandle) -> Result<Arc<OpenFileHandle>, FuseError> {
        let handles = self.open.lock();
        handles.get(&handle.0).cloned().ok_or_else(|| Errno::ESTALE.into())
    }

    /// Takes over the losses that predecessors have recorded, and starts recording those of this process. `root` is the
    /// mounted directory.
    pub(crate) fn inherit_losses(&self, root: InodeId) {
        let Some((writers, uncommitted)) = self.writers.as_ref().zip(self.uncommitted.as_ref()) else { return };
        let losses = self.write_back.losses();
        losses.observe(writers.flag());
        self.client.observe_pending_changes(writers.flag());
        let mut has_lost_changes = false;
        writers.take_inherited_flag(|| {
            warn!("an earlier mount process ended with changes that were lost or not committed; the next sync fails");
            losses.add_inherited_changes(root);
            has_lost_changes = true;
        });
        uncommitted.inherit(has_lost_changes);
        for inode in writers.lost_files() {
            warn!(%inode, "an earlier mount process ended while writing this file; unsynced writes are lost");
            losses.add_inherited(inode);
        }
    }

    /// Drops the pages of the files that were open in predecessors, so that their reads fail instead of returning old bytes.
    pub(crate) fn drop_inherited_pages(&self) {
        let Some(writers) = &self.writers else { return };
        let (inodes, marks) = writers.take_inherited_marks();
        // If this process is killed first, its successor needs the marks.
        self.coherence.drop_untracked_pages(inodes, move || drop(marks));
    }

    /// Marks the lost writes of a predecessor's handle as reported. Called on close and sync, whose failure reports the
    /// loss to the program.
    pub(crate) fn acknowledge_loss(&self, inode: InodeId, handle: FileHandle) {
        if let Some(writers) = &self.writers {
            writers.report_loss(inode, Some(handle));
        }
    }

    /// Returns the user on whose behalf a handle was opened.
    pub(crate) fn actor_of(&self, handle: FileHandle) -> Actor {
        self.handle(handle).map(|open_file| open_file.actor.clone()).unwrap_or_default()
    }

    /// Removes a handle. The last one of a file also closes its journal and caches its attributes.
    pub(crate) fn close(&self, handle: FileHandle) {
        // Hold the lock until the count of handles is updated.
        let mut by_inode = self.by_inode.lock();
        let open_file = self.open.lock().remove(&handle.0);
        let Some(open_file) = open_file else { return };
        let inode = open_file.file.inode;
        self.coherence.record_use(inode);
        let stored_attributes = open_file.file.stored_attributes();
        if open_file.mappable
            && let Entry::Occupied(mut handles) = self.mappable().entry(inode)
        {
            *handles.get_mut() -= 1;
            if *handles.get() == 0 {
                handles.remove();
            }
        }
        if by_inode.get(&inode).is_some_and(|entry| entry.handles == 1) {
            open_file.file.close_journal();
            self.coherence.record_close(inode);
        }
        drop(open_file);
        if let Some(entry) = by_inode.get_mut(&inode) {
            entry.handles -= 1;
            if let Some((attributes, ticket)) = stored_attributes.filter(|_| entry.handles == 0) {
                self.closed.insert(attributes, ticket);
            }
            if entry.file.strong_count() == 0 {
                by_inode.remove(&inode);
            }
        }
    }
}
