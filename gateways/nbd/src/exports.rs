//! The exports of a server: one file, or the files of a directory.
//!
//! A single file is locked until the server stops or the path names another file. A file of a directory is locked while a client is connected to it.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use client::{Attributes, Kind};
use nonpoison::{Mutex, MutexGuard};
use tokio::sync::OwnedMutexGuard;
use tokio_util::sync::CancellationToken;
use types::{InodeId, Name, Path};

use crate::crash_record::CrashRecords;
use crate::disk::DiskContext;
use crate::error::ExportError;
use crate::served_disk::ServedDisk;

/// The maximum number of exports in a listing.
const MAX_LISTED: usize = 10_000;

/// The disk of an inode, if it is open. The lock is held while it opens and closes.
type DiskSlot = Arc<tokio::sync::Mutex<Option<SharedDisk>>>;

#[derive(Debug)]
struct SharedDisk {
    served: Arc<ServedDisk>,
    connections: usize,
}

/// The use of a disk by one connection. It must be passed to [`Exports::detach`].
#[derive(Debug)]
pub(crate) struct Attachment {
    pub(crate) served: Arc<ServedDisk>,
    pub(crate) export: ExportInfo,
}

/// The properties of an export.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ExportInfo {
    pub(crate) size: u64,
    pub(crate) is_read_only: bool,
}

/// The source of the exports.
#[derive(Debug)]
enum ExportRoot {
    Directory(InodeId),
    /// The file that is open. The lock is held while a connection attaches.
    File(tokio::sync::Mutex<InodeId>),
}

/// The exports, and the disks that are open.
#[derive(Debug)]
pub(crate) struct Exports {
    context: DiskContext,
    records: CrashRecords,
    path: Path,
    root: ExportRoot,
    slots: Mutex<HashMap<InodeId, DiskSlot>>,
    has_lost_writes: AtomicBool,
}

impl Exports {
    /// Resolves `path`, and locks it if it is a file. With `wait`, it waits for a conflicting lock to be released.
    pub(crate) async fn open(
        context: DiskContext,
        records: CrashRecords,
        path: Path,
        wait: bool,
    ) -> Result<Self, ExportError> {
        let Attributes { inode, kind, .. } = context.client.stat(&path).await?;
        let mut slots = HashMap::new();
        let root = match kind {
            Kind::Directory => ExportRoot::Directory(inode),
            Kind::File => {
                let served = Arc::new(ServedDisk::open(&context, &records, path.clone(), inode, wait).await?);
                slots.insert(inode, DiskSlot::new(Some(SharedDisk { served, connections: 0 }).into()));
                ExportRoot::File(inode.into())
            }
            _ => return Err(ExportError::NotFile(path)),
        };
        Ok(Self { context, records, path, root, slots: Mutex::new(slots), has_lost_writes: AtomicBool::new(false) })
    }

    /// Returns the names of the exports. The protocol cannot carry names that are not UTF-8.
    pub(crate) async fn names(&self) -> Result<Vec<Name>, ExportError> {
        let mut names = Vec::new();
        if let ExportRoot::Directory(directory) = self.root {
            let mut after = Vec::new();
            let mut more = true;
            while more && names.len() < MAX_LISTED {
                let (entries, has_more) = self.context.client.list_page(directory, &after).await?;
                (after, more) = (entries.last().map_or(after, |entry| entry.name.as_bytes().to_vec()), has_more);
                names.extend(
                    entries.into_iter().filter(|entry| entry.attributes.kind == Kind::File).map(|entry| entry.name),
                );
            }
        } else {
            names.extend(self.path.last().cloned());
        }
        names.retain(|name| str::from_utf8(name.as_bytes()).is_ok());
        names.truncate(MAX_LISTED);
        Ok(names)
    }

    /// Describes an export without locking it.
    pub(crate) async fn describe(&self, name: &[u8]) -> Result<ExportInfo, ExportError> {
        let attributes = match &self.root {
            ExportRoot::Directory(directory) => self.resolve_entry(*directory, name).await?.1,
            ExportRoot::File(_) => self.resolve_file(name).await?,
        };
        Ok(ExportInfo { size: attributes.length.get(), is_read_only: self.context.is_read_only(attributes.inode) })
    }

    /// Opens an export for a connection. The future must not be dropped.
    pub(crate) async fn attach(&self, name: &[u8]) -> Result<Attachment, ExportError> {
        let attached = match &self.root {
            ExportRoot::Directory(directory) => {
                let (path, attributes) = self.resolve_entry(*directory, name).await?;
                self.attach_to(path, attributes.inode).await
            }
            ExportRoot::File(open) => self.attach_to_file(&mut *open.lock().await, name).await,
        };
        self.remove_unused_slots();
        attached
    }

    /// Ends the use of a disk. The last connection waits until its writes are stored, unless the server stops.
    pub(crate) async fn detach(&self, Attachment { served, .. }: Attachment, stop: &CancellationToken) {
        let mut open = self.slot(served.disk.inode).lock_owned().await;
        let shared = open.as_mut().expect("an attached disk is open");
        shared.connections -= 1;
        if shared.connections == 0 && !stop.is_cancelled() {
            self.drain_idle_disk(open, &served, stop).await;
        } else {
            drop(open);
        }
        self.remove_unused_slots();
    }

    /// Waits until the writes of a disk without connections are stored. In a directory export, it then closes the disk.
    async fn drain_idle_disk(
        &self,
        mut open: OwnedMutexGuard<Option<SharedDisk>>,
        served: &Arc<ServedDisk>,
        stop: &CancellationToken,
    ) {
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                () = served.wait_until_stored() => break,
                () = served.disk.blocked() => {}
            }
            // This can take hours, during which a guest must be able to reconnect.
            let slot = OwnedMutexGuard::mutex(&open).clone();
            drop(open);
            stop.run_until_cancelled(served.disk.wait_until_stored()).await;
            open = slot.lock_owned().await;
            if !open.as_ref().is_some_and(|shared| Arc::ptr_eq(&shared.served, served) && shared.connections == 0) {
                return;
            }
        }
        if matches!(self.root, ExportRoot::Directory(_)) {
            self.close_disk(served).await;
            *open = None;
        }
    }

    /// Closes all disks, after all connections have ended. Returns whether every write of this server was stored.
    pub(crate) async fn close(&self) -> bool {
        let slots = std::mem::take(&mut *self.slots());
        for slot in slots.values() {
            if let Some(shared) = slot.lock().await.take() {
                self.close_disk(&shared.served).await;
            }
        }
        !self.has_lost_writes.load(Ordering::Relaxed)
    }

    /// Attaches to the single file. If the path no longer refers to `current` and no client is connected, switches to
    /// the new file.
    async fn attach_to_file(&self, current: &mut InodeId, name: &[u8]) -> Result<Attachment, ExportError> {
        let resolved = self.resolve_file(name).await?.inode;
        if resolved == *current {
            return self.attach_to(self.path.clone(), resolved).await;
        }
        let mut previous = self.slot(*current).lock_owned().await;
        // The connections of one client must not see different files.
        if previous.as_ref().is_some_and(|shared| shared.connections > 0) {
            return Err(ExportError::Replaced(self.path.clone()));
        }
        if previous.as_ref().is_some_and(|shared| shared.served.disk.is_blocked()) {
            return Err(ExportError::ReplacedWithKeptWrites(self.path.clone()));
        }
        let attachment = self.attach_to(self.path.clone(), resolved).await?;
        *current = resolved;
        if let Some(shared) = previous.take() {
            self.close_disk(&shared.served).await;
        }
        Ok(attachment)
    }

    async fn attach_to(&self, path: Path, inode: InodeId) -> Result<Attachment, ExportError> {
        let slot = self.slot(inode);
        let mut open = slot.lock().await;
        let (shared, size) = match &mut *open {
            Some(shared) => {
                let size = shared.served.disk.current_size().await?;
                (shared, size)
            }
            closed => {
                let served = Arc::new(ServedDisk::open(&self.context, &self.records, path, inode, false).await?);
                let size = served.disk.size();
                (closed.insert(SharedDisk { served, connections: 0 }), size)
            }
        };
        if shared.connections == 0 {
            shared.served.disk.clear_failure();
        }
        shared.connections += 1;
        Ok(Attachment {
            served: shared.served.clone(),
            export: ExportInfo { size, is_read_only: self.context.is_read_only(inode) },
        })
    }

    /// Finds the file that the path of a single export names.
    async fn resolve_file(&self, name: &[u8]) -> Result<Attributes, ExportError> {
        if !name.is_empty() && self.path.last().is_none_or(|file_name| file_name.as_bytes() != name) {
            return Err(ExportError::unknown(name));
        }
        let attributes = self.context.client.stat(&self.path).await?;
        if attributes.kind == Kind::File { Ok(attributes) } else { Err(ExportError::NotFile(self.path.clone())) }
    }

    /// Finds a file of the directory. Symbolic links are not followed, because they may lead out of it.
    async fn resolve_entry(&self, directory: InodeId, name: &[u8]) -> Result<(Path, Attributes), ExportError> {
        let entry = Name::new(name).map_err(|_| ExportError::unknown(name))?;
        let path = self.path.join(entry.clone()).map_err(|_| ExportError::unknown(name))?;
        let attributes = self.context.client.lstat((directory, entry)).await.map_err(|error| error.about(&path))?;
        if attributes.kind == Kind::File { Ok((path, attributes)) } else { Err(ExportError::NotFile(path)) }
    }

    async fn close_disk(&self, served: &ServedDisk) {
        self.has_lost_writes.fetch_or(!served.close().await, Ordering::Relaxed);
    }

    fn slot(&self, inode: InodeId) -> DiskSlot {
        self.slots().entry(inode).or_default().clone()
    }

    fn remove_unused_slots(&self) {
        self.slots().retain(|_, slot| Arc::get_mut(slot).is_none_or(|slot| slot.get_mut().is_some()));
    }

    fn slots(&self) -> MutexGuard<'_, HashMap<InodeId, DiskSlot>> {
        self.slots.lock()
    }
}
