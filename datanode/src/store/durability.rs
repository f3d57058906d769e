//! Defines the order in which the parts of a replica become durable.
//!
//! While a replica is written, its file is in `writing/` and its header marks it as incomplete. It is finalized in four
//! steps:
//!
//! 1. The header with the final length is written. It has no effect yet, because the file is in `writing/`.
//! 2. Data, checksums and header are synced together. Their order does not matter, because none of them counts before
//!    the rename.
//! 3. The file is renamed into `final/`. This must follow step 2, because every file in `final/` is complete.
//! 4. The ancestors of its directory are synced, unless this process has done so before, and then the directory itself.
//!    The name is now durable too, and the block may be acknowledged.
//!
//! At level memory, steps 2 and 4 are left out unless the replica has been synced. A replica in a
//! [container](super::containers) is written whole, and synced once.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use transfer::DurabilityLevel;
use types::{BlockId, GenStamp};

use super::StoreError;
use super::directories::DirectorySyncError;
use super::error::io_context;
use super::volume::Volume;
use crate::replica::{ReplicaHeader, SyncMarks, WRITING, final_directory, final_path, writing_path};

impl Volume {
    /// Finalizes the file of a replica. `header` holds the final length.
    pub(super) fn finish_file(
        &self,
        file: &File,
        header: &ReplicaHeader,
        level: DurabilityLevel,
    ) -> Result<(), StoreError> {
        let block = header.block;
        let generation = header.generation;
        self.rewrite_header(file, header)?;
        if level != DurabilityLevel::Memory {
            self.sync(file, "syncing the replica")?;
        }
        let directory = final_directory(&self.root, block);
        self.make_final_directory(&directory, block)?;
        fs::rename(writing_path(&self.root, block, generation), final_path(&self.root, block, generation))
            .map_err(|error| self.write_failed("moving the replica into place", error))?;
        if level != DurabilityLevel::Memory {
            self.sync_final_directory(block)?;
        }
        Ok(())
    }

    /// Replaces the first sector of the header, and keeps the sync marks in the second.
    pub(super) fn rewrite_header(&self, file: &File, header: &ReplicaHeader) -> Result<(), StoreError> {
        file.write_all_at(&header.encode()[..ReplicaHeader::READ], 0)
            .map_err(|error| self.write_failed("writing the header", error))
    }

    /// Writes the marks for the sync that follows, if they are needed.
    pub(super) fn write_sync_marks(&self, file: &File, marks: SyncMarks) -> Result<(), StoreError> {
        if !marks.are_needed() {
            return Ok(());
        }
        file.write_all_at(&marks.encode(), SyncMarks::OFFSET)
            .map_err(|error| self.write_failed("writing the sync marks", error))
    }

    /// Syncs the file as a write barrier between the steps of a truncation.
    pub(super) fn sync_before_truncation(&self, file: &File) -> Result<(), StoreError> {
        self.sync(file, "syncing a replica before truncation")
    }

    /// Makes the bytes written so far durable, and also the name of the file unless `name_synced` is set.
    pub(super) fn sync_writing(&self, file: &File, name_synced: bool) -> Result<(), StoreError> {
        self.sync(file, "syncing the replica")?;
        if name_synced { Ok(()) } else { self.sync_directory(&self.root.join(WRITING)) }
    }

    /// Makes a complete replica durable, even if an earlier process wrote it.
    pub(crate) fn sync_final(&self, block: BlockId, generation: GenStamp) -> Result<(), StoreError> {
        let path = final_path(&self.root, block, generation);
        let file = match File::open(path) {
            // A record is durable as soon as it is in the table.
            Err(error)
                if error.kind() == io::ErrorKind::NotFound && self.containers.entry(block, generation).is_some() =>
            {
                return Ok(());
            }
            file => file.map_err(io_context("opening a replica"))?,
        };
        self.sync(&file, "syncing the replica")?;
        self.sync_final_directory(block)
    }

    pub(super) fn sync(&self, file: &File, action: &'static str) -> Result<(), StoreError> {
        file.sync_data().map_err(|error| self.sync_failed(action, &error))
    }

    /// Makes the name of a complete replica durable, including all its ancestor directories.
    fn sync_final_directory(&self, block: BlockId) -> Result<(), StoreError> {
        self.directories.sync_parents(&self.root, block).map_err(|sync_error| self.directory_error(sync_error))?;
        self.sync_directory(&final_directory(&self.root, block))
    }

    pub(super) fn sync_directory(&self, directory: &Path) -> Result<(), StoreError> {
        self.directories.sync(directory).map_err(|sync_error| self.directory_error(sync_error))
    }

    fn directory_error(&self, sync_error: DirectorySyncError) -> StoreError {
        match sync_error {
            DirectorySyncError::Open(error) => error,
            DirectorySyncError::Sync(reason) => self.sync_failed("syncing a directory", &reason),
        }
    }

    /// Fails the volume after a failed sync (invariant 4 of `store`), and returns the error for the caller.
    fn sync_failed(&self, action: &'static str, error: &dyn std::fmt::Display) -> StoreError {
        let reason = format!("{action}: {error}");
        self.fail(&reason);
        StoreError::Volume { reason }
    }

    /// Creates both directory levels of a block without syncing them.
    fn make_final_directory(&self, directory: &Path, block: BlockId) -> Result<(), StoreError> {
        let upper = directory.parent().expect("a final directory has two levels");
        for path in [upper, directory] {
            match fs::create_dir(path) {
                Ok(()) => self.directories.mark_created(block),
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                Err(error) => return Err(self.write_failed("creating a directory", error)),
            }
        }
        Ok(())
    }
}
