//! Stores small replicas as records in shared files. A record needs one sync instead of two, and no inode.
//!
//! 1. The table and the indexes list only durable records. An index is written once its container accepts no more
//!    records.
//! 2. Each location is written once. A record is deleted by punching a hole.
//! 3. Records are read and erased under the lock of their block. Readers get a copy, so none sees a hole or another record.

mod files;
mod table;

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use nonpoison::{Mutex, MutexGuard};
use rustix::fs::{Advice, MemfdFlags, fadvise, memfd_create};
use tracing::{error, info};
use types::inventory::Bucket;
use types::{BlockId, GenStamp};

use super::StoreError;
use super::error::io_context;
use crate::replica::container::{self, IndexEntry, RecordLocation, SEAL};
use crate::replica::{CONTAINERS, ReplicaHeader};
use files::ContainerFiles;
use table::{Cleanup, RecordTable};

/// The containers of one volume.
#[derive(Debug)]
pub(super) struct Containers {
    pub(super) files: ContainerFiles,
    table: Mutex<RecordTable>,
    /// Whether the file system supports containers. `None` while the probe fails, as on a full disk.
    is_supported: Mutex<Option<bool>>,
    /// Whether the cluster's level and the settings allow new records.
    pub(super) is_allowed: AtomicBool,
}

impl Containers {
    pub(super) fn open(root: &Path) -> io::Result<Self> {
        let files = ContainerFiles { directory: root.join(CONTAINERS) };
        let is_supported = Mutex::new(probe(&files));
        let containers = Self { files, table: Mutex::default(), is_supported, is_allowed: AtomicBool::new(false) };
        for id in containers.files.list()? {
            if let Err(error) = containers.load(id) {
                error!(volume = %root.display(), id = format!("{id:016x}"), %error, "cannot read a container");
            }
        }
        Ok(containers)
    }

    fn load(&self, id: u64) -> io::Result<()> {
        for entry in self.files.load(id)? {
            // A crash has undone a deletion, and the replica was stored again.
            if let Some(duplicate) = self.entry(entry.block, entry.generation) {
                if matches!(self.read_entry(duplicate, SEAL.end), Ok(Some(_))) {
                    self.files.erase(entry.location)?;
                    continue;
                }
                self.table().remove(duplicate);
            }
            self.table().insert(entry);
        }
        self.clean_up(&mut self.table(), id);
        Ok(())
    }

    pub(super) fn table(&self) -> MutexGuard<'_, RecordTable> {
        self.table.lock()
    }

    pub(super) fn clean_up(&self, table: &mut RecordTable, id: u64) {
        match table.cleanup(id) {
            Some(Cleanup::WriteIndex(entries)) => self.files.write_index(id, &entries),
            Some(Cleanup::Remove) => self.files.remove(id),
            None => {}
        }
    }

    pub(super) fn accepts_records(&self) -> bool {
        let mut is_supported = self.is_supported.lock();
        *is_supported = is_supported.or_else(|| probe(&self.files));
        *is_supported == Some(true) && self.is_allowed.load(Ordering::Relaxed)
    }

    pub(super) fn entry(&self, block: BlockId, generation: GenStamp) -> Option<IndexEntry> {
        self.table().get(block, generation)
    }

    pub(super) fn generations(&self, block: BlockId) -> Vec<GenStamp> {
        let matching_generation = |(record_block, generation)| (record_block == block).then_some(generation);
        self.table().list(Bucket::of(block), Some(block)).map_while(matching_generation).collect()
    }

    pub(super) fn names(&self, bucket: Bucket) -> Vec<(BlockId, GenStamp)> {
        self.table().list(bucket, None).collect()
    }

    /// Verifies the header of a record and returns its entry, or `None` if there is no record. No lock is needed: a
    /// record that is erased concurrently counts as absent.
    pub(super) fn inspect(&self, block: BlockId, generation: GenStamp) -> Result<Option<IndexEntry>, StoreError> {
        let Some(entry) = self.entry(block, generation) else { return Ok(None) };
        match self.read(entry, SEAL.end) {
            Err(_) if self.entry(block, generation) != Some(entry) => Ok(None),
            result => Ok(result?.map(|_| entry)),
        }
    }

    /// Copies a record to an in-memory file with `ReplicaLayout::RECORD`. Returns the file and the length of the replica, or
    /// `None` if there is no record.
    pub(super) fn copy(&self, block: BlockId, generation: GenStamp) -> Result<Option<(File, u64)>, StoreError> {
        let Some(entry) = self.entry(block, generation) else { return Ok(None) };
        let Some((_, mut record)) = self.read(entry, entry.location.size() as usize)? else { return Ok(None) };
        record[SEAL].fill(0);
        let copy = || -> io::Result<File> {
            let mut file = File::from(memfd_create("replica", MemfdFlags::CLOEXEC)?);
            file.write_all(&record).map(|()| file)
        };
        Ok(Some((copy().map_err(io_context("copying a replica"))?, entry.location.length.into())))
    }

    /// Reads the first `bytes` of a record. If it has been erased, removes it from the table and returns `None`.
    pub(super) fn read(&self, entry: IndexEntry, bytes: usize) -> Result<Option<(ReplicaHeader, Vec<u8>)>, StoreError> {
        let record = self.read_entry(entry, bytes)?;
        if record.is_none() {
            self.forget(entry);
        }
        Ok(record)
    }

    fn read_entry(&self, entry: IndexEntry, bytes: usize) -> Result<Option<(ReplicaHeader, Vec<u8>)>, StoreError> {
        let RecordLocation { container, offset, .. } = entry.location;
        let mut record = vec![0; bytes];
        let damaged = |reason: &str| Err(StoreError::Damaged { reason: reason.to_owned() });
        match self.files.open(container).and_then(|file| file.read_exact_at(&mut record, offset.into())) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return damaged("its container is truncated"),
            result => result.map_err(io_context("reading a container"))?,
        }
        // A copy of a volume may have zeros for holes.
        if record[..SEAL.end].iter().all(|byte| *byte == 0) {
            return Ok(None);
        }
        let (header, actual_entry) = container::decode_header(&record, container, offset)?;
        if actual_entry == entry {
            Ok(Some((header, record)))
        } else {
            damaged("the record belongs to another replica")
        }
    }

    /// Evicts a record from the page cache, so that the next read comes from the disk. Errors are ignored.
    pub(super) fn evict(&self, block: BlockId, generation: GenStamp) {
        if let Some(IndexEntry { location, .. }) = self.entry(block, generation)
            && let Ok(file) = self.files.open(location.container)
        {
            // The kernel keeps a page that is only partly in the range, and the pages of arm64 can have 64 KiB.
            const MAX_PAGE: u64 = 64 << 10;
            let offset = u64::from(location.offset);
            let start = offset - offset % MAX_PAGE;
            let end = (offset + location.size()).next_multiple_of(MAX_PAGE);
            let _ = fadvise(file, start, (end - start).try_into().ok(), Advice::DontNeed);
        }
    }

    /// Deletes the record of a replica, if it has one.
    pub(super) fn remove(&self, block: BlockId, generation: GenStamp) -> io::Result<()> {
        let Some(entry) = self.entry(block, generation) else { return Ok(()) };
        self.files.erase(entry.location).map(|()| self.forget(entry))
    }

    fn forget(&self, entry: IndexEntry) {
        let mut table = self.table();
        table.remove(entry);
        self.clean_up(&mut table, entry.location.container);
    }
}

fn probe(files: &ContainerFiles) -> Option<bool> {
    let is_supported = files.prepare().ok()?;
    if !is_supported {
        info!(directory = %files.directory.display(), "cannot punch holes of 4 KiB; using one file per replica");
    }
    Some(is_supported)
}
