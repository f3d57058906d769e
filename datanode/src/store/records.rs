//! Stores and unpacks the small replicas of a volume.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::atomic::Ordering;

use transfer::Packet;

use crate::identity;
use crate::replica::ReplicaFileState;
use crate::replica::ReplicaHeader;
use crate::replica::ReplicaLayout;
use crate::replica::container::{self, IndexEntry, RecordLocation};
use crate::replica::writing_path;
use crate::store::StoreError;
use crate::store::volume::Volume;

impl Volume {
    /// Lets small replicas share files from now on. Programs of cluster level 1 cannot open the volume after the first one.
    pub(crate) fn allow_containers(&self) {
        self.containers.is_allowed.store(true, Ordering::Relaxed);
    }

    /// Durably stores a replica that consists of one packet. Returns the size of its record in bytes.
    pub(super) fn store_record(&self, header: &ReplicaHeader, packet: &Packet) -> Result<u64, StoreError> {
        let location = self.reserve_record(packet.data.len() as u32)?;
        let write = || {
            let write_error = |error| self.write_failed("writing to a container", error);
            let file = self.containers.files.open_to_write(location.container).map_err(write_error)?;
            let record = container::encode_record(header, location, &packet.words, &packet.data);
            file.write_all_at(&record, location.offset.into()).map_err(write_error)?;
            self.sync(&file, "syncing a container")
        };
        // If erasing fails too, the space is freed when the container is removed.
        let result = write().inspect_err(|_| drop(self.containers.files.erase(location)));
        let mut table = self.containers.table();
        table.release(IndexEntry { block: header.block, generation: header.generation, location }, result.is_ok());
        self.containers.clean_up(&mut table, location.container);
        result.map(|()| location.size())
    }

    fn reserve_record(&self, length: u32) -> Result<RecordLocation, StoreError> {
        let files = &self.containers.files;
        let mut table = self.containers.table();
        if let Some(location) = table.reserve(length) {
            return Ok(location);
        }
        let result = identity::upgrade_format_for_containers(&self.root).and_then(|()| files.create());
        let id = result.map_err(|error| self.write_failed("creating a container", error))?;
        self.sync_directory(&files.directory)?;
        if let Some(full_container) = table.activate(id) {
            self.containers.clean_up(&mut table, full_container);
        }
        Ok(table.reserve(length).expect("a record fits in an empty container"))
    }

    /// Copies a record to a durable file in `writing/`, where it can be truncated and resumed.
    pub(super) fn unpack_record(&self, entry: IndexEntry) -> Result<(), StoreError> {
        let contents = self.containers.read(entry, entry.location.size() as usize)?;
        let (header, record) = contents.ok_or(StoreError::NoSuchReplica { reason: "its record is missing" })?;
        let layout = ReplicaLayout::new(header.max_length);
        let [checksums, data] = entry.location.parts();
        let write_error = |error| self.write_failed("reopening a replica", error);
        let file = File::create(writing_path(&self.root, entry.block, entry.generation)).map_err(write_error)?;
        file.write_all_at(&record[data], layout.data(0)).map_err(write_error)?;
        file.write_all_at(&record[checksums], layout.checksum_offset(0)).map_err(write_error)?;
        // The header is written last: after a crash, a file without one is removed and does not hide the record.
        self.sync(&file, "syncing the replica")?;
        file.write_all_at(&ReplicaHeader { state: ReplicaFileState::Writing, ..header }.encode(), 0)
            .map_err(write_error)?;
        self.sync_writing(&file, false)
    }
}
