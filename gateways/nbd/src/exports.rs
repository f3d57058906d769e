//! The exports of a server: one file, or the files of a directory.
//!
//! A single file is locked for as long as the server runs. A file of a directory is locked while a client is connected to it.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use client::{Attributes, Kind};
use nonpoison::{Mutex, MutexGuard};
use tokio_util::sync::CancellationToken;
use types::{InodeId, Name, Path};

use crate::disk::{Disk, DiskContext};
use crate::error::ExportError;

/// The most exports that a listing returns.
const MAX_LISTED: usize = 10_000;

/// The disk of an inode, if it is open. The lock is held while it opens and closes.
type DiskSlot = Arc<tokio::sync::Mutex<Option<SharedDisk>>>;

#[derive(Debug)]
struct SharedDisk {
    disk: Arc<Disk>,
    connections: usize,
}

/// The use of a disk by one connection. It must be passed to [`Exports::detach`].
#[derive(Debug)]
pub(crate) struct Attachment {
    pub(crate) disk: Arc<Disk>,
    pub(crate) export: ExportInfo,
}

/// The properties of an export.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ExportInfo {
    pub(crate) size: u64,
    pub(crate) is_read_only: bool,
}

/// The exports, and the disks that are open.
#[derive(Debug)]
pub(crate) struct Exports {
    context: DiskContext,
    path: Path,
    inode: InodeId,
    is_directory: bool,
    slots: Mutex<HashMap<InodeId, DiskSlot>>,
    has_lost_writes: AtomicBool,
}

impl Exports {
    /// Resolves `path`, and locks it if it is a file. With `wait`, it waits for a conflicting lock to be released.
    pub(crate) async fn open(context: DiskContext, path: Path, wait: bool) -> Result<Self, ExportError> {
        let Attributes { inode, kind, .. } = context.client.stat(&path).await?;
        let mut slots = HashMap::new();
        match kind {
            Kind::Directory => {}
            Kind::File => {
                let disk = Arc::new(Disk::open(&context, path.clone(), inode, wait).await?);
                slots.insert(inode, DiskSlot::new(Some(SharedDisk { disk, connections: 0 }).into()));
            }
            _ => return Err(ExportError::NotFile(path)),
        }
        let (is_directory, slots) = (kind == Kind::Directory, Mutex::new(slots));
        Ok(Self { context, path, inode, is_directory, slots, has_lost_writes: AtomicBool::new(false) })
    }

    /// Returns the names of the exports. The protocol cannot carry names that are not UTF-8.
    pub(crate) async fn names(&self) -> Result<Vec<Name>, ExportError> {
        let mut names = Vec::new();
        if self.is_directory {
            let (mut after, mut more) = (Vec::new(), true);
            while more && names.len() < MAX_LISTED {
                let (entries, has_more) = self.context.client.list_page(self.inode, &after).await?;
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
        let (_, attributes) = self.resolve(name).await?;
        Ok(ExportInfo { size: attributes.length.get(), is_read_only: self.context.is_read_only(attributes.inode) })
    }

    /// Opens an export for a connection. The future must not be dropped.
    pub(crate) async fn attach(&self, name: &[u8]) -> Result<Attachment, ExportError> {
        let (path, Attributes { inode, .. }) = self.resolve(name).await?;
        let attached = self.attach_to(self.slot(inode), path, inode).await;
        self.remove_unused_slots();
        attached
    }

    /// Ends the use of a disk. The last connection waits until its writes are stored, unless the server stops.
    pub(crate) async fn detach(&self, Attachment { disk, .. }: Attachment, stop: &CancellationToken) {
        let slot = self.slot(disk.inode);
        let mut open = slot.lock_owned().await;
        let shared = open.as_mut().expect("an attached disk is open");
        shared.connections -= 1;
        if shared.connections == 0
            && stop.run_until_cancelled(disk.wait_until_stored()).await.is_some()
            && self.is_directory
        {
            self.close_disk(&disk).await;
            *open = None;
        }
        drop(open);
        self.remove_unused_slots();
    }

    /// Closes all disks, after all connections have ended. Returns whether every write of this server was stored.
    pub(crate) async fn close(&self) -> bool {
        let slots = std::mem::take(&mut *self.slots());
        for slot in slots.values() {
            if let Some(shared) = slot.lock().await.take() {
                self.close_disk(&shared.disk).await;
            }
        }
        !self.has_lost_writes.load(Ordering::Relaxed)
    }

    async fn attach_to(&self, slot: DiskSlot, path: Path, inode: InodeId) -> Result<Attachment, ExportError> {
        let mut open = slot.lock().await;
        let (shared, size) = match &mut *open {
            Some(shared) => {
                let size = shared.disk.current_size().await?;
                (shared, size)
            }
            closed => {
                let disk = Arc::new(Disk::open(&self.context, path, inode, false).await?);
                let size = disk.size();
                (closed.insert(SharedDisk { disk, connections: 0 }), size)
            }
        };
        if shared.connections == 0 {
            shared.disk.clear_failure();
        }
        shared.connections += 1;
        Ok(Attachment {
            disk: shared.disk.clone(),
            export: ExportInfo { size, is_read_only: self.context.is_read_only(inode) },
        })
    }

    /// Finds the file of an export. Symbolic links are not followed, because they may lead out of the directory.
    async fn resolve(&self, name: &[u8]) -> Result<(Path, Attributes), ExportError> {
        let unknown = || ExportError::Unknown(String::from_utf8_lossy(name).into_owned());
        let client = &self.context.client;
        if !self.is_directory {
            if !name.is_empty() && self.path.last().is_none_or(|own| own.as_bytes() != name) {
                return Err(unknown());
            }
            return Ok((self.path.clone(), client.stat(self.inode).await?));
        }
        let name = Name::new(name).map_err(|_| unknown())?;
        let path = self.path.join(name.clone()).map_err(|_| unknown())?;
        let attributes = client.lstat((self.inode, name)).await.map_err(|error| error.about(&path))?;
        if attributes.kind == Kind::File { Ok((path, attributes)) } else { Err(ExportError::NotFile(path)) }
    }

    async fn close_disk(&self, disk: &Disk) {
        self.has_lost_writes.fetch_or(!disk.close().await, Ordering::Relaxed);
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
