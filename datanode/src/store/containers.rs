//! Small replicas as records in shared files: one sync for each, where a file of its own takes two, and no inode.
//!
//! 1. The table and an index list only records that are durable, and an index is written when its container gets no more.
//! 2. A place is written once. A record is deleted by making a hole of it.
//! 3. Records are read and erased under the lock of their block. Readers get a copy, so none sees a hole or another record.

mod files;
mod table;

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::fs::{Advice, MemfdFlags, fadvise, memfd_create};
use tracing::{error, info};
use transfer::Packet;
use types::inventory::Bucket;
use types::{BlockId, GenStamp};

use super::StoreError;
use super::error::during;
use super::volume::Volume;
use crate::identity;
use crate::replica::container::{self, IndexEntry, RecordPlace, SEAL};
use crate::replica::{CONTAINERS, Header, Layout, State, writing_path};
use files::ContainerFiles;
use table::{Cleanup, RecordTable};

#[derive(Debug)]
pub(super) struct Containers {
    files: ContainerFiles,
    table: Mutex<RecordTable>,
    /// Whether the file system can have them. None while that cannot be tried, as on a full disk.
    is_supported: Mutex<Option<bool>>,
    /// Whether the cluster's level and the settings allow new records.
    is_allowed: AtomicBool,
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
            if let Some(twin) = self.entry(entry.block, entry.generation) {
                if matches!(self.read_entry(twin, SEAL.end), Ok(Some(_))) {
                    self.files.erase(entry.place)?;
                    continue;
                }
                self.table().remove(twin);
            }
            self.table().insert(entry);
        }
        self.clean_up(&mut self.table(), id);
        Ok(())
    }

    fn table(&self) -> MutexGuard<'_, RecordTable> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn clean_up(&self, table: &mut RecordTable, id: u64) {
        match table.cleanup(id) {
            Some(Cleanup::WriteIndex(entries)) => self.files.write_index(id, &entries),
            Some(Cleanup::Remove) => self.files.remove(id),
            None => {}
        }
    }

    pub(super) fn takes_records(&self) -> bool {
        let mut is_supported = self.is_supported.lock().unwrap_or_else(PoisonError::into_inner);
        *is_supported = is_supported.or_else(|| probe(&self.files));
        *is_supported == Some(true) && self.is_allowed.load(Ordering::Relaxed)
    }

    pub(super) fn entry(&self, block: BlockId, generation: GenStamp) -> Option<IndexEntry> {
        self.table().get(block, generation)
    }

    pub(super) fn generations(&self, block: BlockId) -> Vec<GenStamp> {
        let of_block = |(found, generation)| (found == block).then_some(generation);
        self.table().list(Bucket::of(block), Some(block)).map_while(of_block).collect()
    }

    pub(super) fn names(&self, bucket: Bucket) -> Vec<(BlockId, GenStamp)> {
        self.table().list(bucket, None).collect()
    }

    /// Checks the header of a record. Needs no lock: a record that is erased meanwhile is not there.
    pub(super) fn look(&self, block: BlockId, generation: GenStamp) -> Result<Option<IndexEntry>, StoreError> {
        let Some(entry) = self.entry(block, generation) else { return Ok(None) };
        match self.read(entry, SEAL.end) {
            Err(_) if self.entry(block, generation) != Some(entry) => Ok(None),
            read => Ok(read?.map(|_| entry)),
        }
    }

    /// Returns a file in memory with a record, in [`Layout::RECORD`], and the length of the replica.
    pub(super) fn copy(&self, block: BlockId, generation: GenStamp) -> Result<Option<(File, u64)>, StoreError> {
        let Some(entry) = self.entry(block, generation) else { return Ok(None) };
        let Some((_, mut record)) = self.read(entry, entry.place.size() as usize)? else { return Ok(None) };
        record[SEAL].fill(0);
        let copy = || -> io::Result<File> {
            let mut file = File::from(memfd_create("replica", MemfdFlags::CLOEXEC)?);
            file.write_all(&record).map(|()| file)
        };
        Ok(Some((copy().map_err(during("copying a replica"))?, entry.place.length.into())))
    }

    /// Reads the first bytes of a record, and forgets one that is gone.
    fn read(&self, entry: IndexEntry, bytes: usize) -> Result<Option<(Header, Vec<u8>)>, StoreError> {
        let found = self.read_entry(entry, bytes)?;
        if found.is_none() {
            self.forget(entry);
        }
        Ok(found)
    }

    fn read_entry(&self, entry: IndexEntry, bytes: usize) -> Result<Option<(Header, Vec<u8>)>, StoreError> {
        let (RecordPlace { container, offset, .. }, mut record) = (entry.place, vec![0; bytes]);
        let damaged = |reason: &str| Err(StoreError::Damaged { reason: reason.to_owned() });
        match self.files.open(container).and_then(|file| file.read_exact_at(&mut record, offset.into())) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return damaged("its container is cut off"),
            read => read.map_err(during("reading a container"))?,
        }
        // A copy of a volume may have zeros for holes.
        if record[..SEAL.end].iter().all(|byte| *byte == 0) {
            return Ok(None);
        }
        let (header, found) = container::decode_header(&record, container, offset)?;
        if found == entry { Ok(Some((header, record))) } else { damaged("the record is that of another replica") }
    }

    /// Has the next read of a record come from the disk. This is advice, whose failure changes nothing.
    pub(super) fn evict(&self, block: BlockId, generation: GenStamp) {
        if let Some(IndexEntry { place, .. }) = self.entry(block, generation)
            && let Ok(file) = self.files.open(place.container)
        {
            let _ = fadvise(file, place.offset.into(), place.size().try_into().ok(), Advice::DontNeed);
        }
    }

    /// Deletes the record of a replica, if it has one.
    pub(super) fn remove(&self, block: BlockId, generation: GenStamp) -> io::Result<()> {
        let Some(entry) = self.entry(block, generation) else { return Ok(()) };
        self.files.erase(entry.place).map(|()| self.forget(entry))
    }

    fn forget(&self, entry: IndexEntry) {
        let mut table = self.table();
        table.remove(entry);
        self.clean_up(&mut table, entry.place.container);
    }
}

fn probe(files: &ContainerFiles) -> Option<bool> {
    let is_supported = files.prepare().ok()?;
    if !is_supported {
        info!(directory = %files.directory.display(), "cannot make holes of 4 KiB; each replica gets a file of its own");
    }
    Some(is_supported)
}

impl Volume {
    /// Lets small replicas share files from now on. Programs of cluster level 1 cannot open the volume after the first one.
    pub(crate) fn allow_containers(&self) {
        self.containers.is_allowed.store(true, Ordering::Relaxed);
    }

    /// Stores a replica that is one packet, durably. Returns the bytes that it takes.
    pub(super) fn store_record(&self, header: &Header, packet: &Packet) -> Result<u64, StoreError> {
        let place = self.reserve_record(packet.data.len() as u32)?;
        let write = || {
            let failed = |error| self.write_failed("writing to a container", error);
            let file = self.containers.files.open_to_write(place.container).map_err(failed)?;
            let record = container::encode_record(header, place, &packet.words, &packet.data);
            file.write_all_at(&record, place.offset.into()).map_err(failed)?;
            self.sync(&file, "syncing a container")
        };
        // What a failed write leaves goes with the container at the latest.
        let written = write().inspect_err(|_| drop(self.containers.files.erase(place)));
        let mut table = self.containers.table();
        table.release(IndexEntry { block: header.block, generation: header.generation, place }, written.is_ok());
        self.containers.clean_up(&mut table, place.container);
        written.map(|()| place.size())
    }

    fn reserve_record(&self, length: u32) -> Result<RecordPlace, StoreError> {
        let (files, mut table) = (&self.containers.files, self.containers.table());
        if let Some(place) = table.reserve(length) {
            return Ok(place);
        }
        let created = identity::announce_containers(&self.root).and_then(|()| files.create());
        let id = created.map_err(|error| self.write_failed("making a container", error))?;
        self.sync_directory(&files.directory)?;
        if let Some(full) = table.activate(id) {
            self.containers.clean_up(&mut table, full);
        }
        Ok(table.reserve(length).expect("an empty container has room"))
    }

    /// Writes a record to a durable file in `writing/`, where it can be cut and continued.
    pub(super) fn unpack_record(&self, entry: IndexEntry) -> Result<(), StoreError> {
        let found = self.containers.read(entry, entry.place.size() as usize)?;
        let (header, record) = found.ok_or(StoreError::NoSuchReplica { reason: "its record is gone" })?;
        let (layout, [words, data]) = (Layout::new(header.max_length), entry.place.parts());
        let failed = |error| self.write_failed("reopening a replica", error);
        let file = File::create(writing_path(&self.root, entry.block, entry.generation)).map_err(failed)?;
        file.write_all_at(&record[data], layout.data(0)).map_err(failed)?;
        file.write_all_at(&record[words], layout.word(0)).map_err(failed)?;
        // The header last: a file without one is removed, and does not hide the record.
        self.sync(&file, "syncing the replica")?;
        file.write_all_at(&Header { state: State::Writing, ..header }.encode(), 0).map_err(failed)?;
        self.sync_writing(&file, false)
    }
}
