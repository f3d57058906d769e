//! Writes a replica, from the start or from where an earlier pipeline stopped.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::sync::Arc;

use transfer::{DurabilityLevel, Extent, Flags, Packet, Resume};
use types::checksum::{CHUNK, word};
use types::inventory::Stored;
use types::{BlockId, ByteSize, GenStamp};

use super::StoreError;
use super::error::io_context;
use super::volume::Volume;
use crate::memory::MemoryMonitor;
use crate::replica::container::MAX_REPLICA;
use crate::replica::{ReplicaFileState, ReplicaHeader, ReplicaLayout, SyncMarks, final_path, writing_path};
use crate::store::read::read_checksum;
use crate::store::writing::{AckedExtent, IncompleteReplica, ZerosAhead};

/// The parameters for starting or resuming a write.
#[derive(Debug, Clone)]
pub(crate) struct BeginWrite {
    pub(crate) block: BlockId,
    pub(crate) generation: GenStamp,
    pub(crate) level: DurabilityLevel,
    pub(crate) max_length: ByteSize,
    pub(crate) resume: Option<Resume>,
}

impl Volume {
    /// Does the same as [`Self::begin`] for a client. A new replica of a client must leave the work reserve free.
    ///
    /// With `cache`, the replica is written through the page cache while memory is plentiful.
    pub(crate) fn begin_for_client(
        &self,
        begin: &BeginWrite,
        cache: Option<Arc<MemoryMonitor>>,
    ) -> Result<(Extent, AckedExtent), StoreError> {
        self.check_alive()?;
        self.check_space(begin.resume.is_none())?;
        self.begin_unchecked(begin, cache)
    }

    /// Makes the caller the writer of a block (invariant 1). Returns the existing extent, and the cell in which the
    /// caller publishes the acknowledged extent.
    pub(crate) fn begin(&self, begin: &BeginWrite) -> Result<(Extent, AckedExtent), StoreError> {
        self.check_alive()?;
        self.check_space(false)?;
        self.begin_unchecked(begin, None)
    }

    fn begin_unchecked(
        &self,
        begin: &BeginWrite,
        cache: Option<Arc<MemoryMonitor>>,
    ) -> Result<(Extent, AckedExtent), StoreError> {
        self.with_block(begin.block, |slot| {
            let final_generations = self.final_generations(begin.block)?;
            let newest = slot.iter().map(|replica| replica.generation).chain(final_generations.iter().copied()).max();
            if let Some(current) = newest.filter(|current| *current >= begin.generation) {
                return Err(StoreError::Stale { current });
            }
            self.check_fence(begin.block, begin.generation)?;
            self.check_not_deleted(begin.block, begin.generation)?;
            let resumed_replica = match begin.resume {
                None => None,
                Some(resume) => self.find_resumable(begin, resume, slot, newest)?,
            };
            let replica = match resumed_replica {
                None => self.create(begin, slot)?,
                Some(resumed_replica) => resumed_replica,
            };
            let result = (replica.written, replica.acked.clone());
            *slot = Some(IncompleteReplica { cache, supersedes: !final_generations.is_empty(), ..replica });
            if begin.level == DurabilityLevel::Memory || !self.containers.accepts_records() {
                self.create_deferred(begin.block, slot)?;
            }
            Ok(result)
        })
    }

    /// Returns a new, empty replica, and deletes the incomplete replica of an older writer.
    pub(super) fn create(
        &self,
        begin: &BeginWrite,
        old: &mut Option<IncompleteReplica>,
    ) -> Result<IncompleteReplica, StoreError> {
        self.remove_unfinished(begin.block, old)?;
        Ok(IncompleteReplica {
            generation: begin.generation,
            max_length: begin.max_length,
            layout: ReplicaLayout::new(begin.max_length),
            level: begin.level,
            file: None,
            is_deferred: true,
            written: Extent::default(),
            synced: Extent::default(),
            acked: AckedExtent::new(Extent::default()),
            writeback_end: 0,
            name_synced: false,
            intact: true,
            is_replacement: false,
            supersedes: true,
            zeros: ZerosAhead::OFF,
            cache: None,
        })
    }

    /// Empties the slot of a block, and removes the file of its replica.
    pub(super) fn remove_unfinished(
        &self,
        block: BlockId,
        slot: &mut Option<IncompleteReplica>,
    ) -> Result<(), StoreError> {
        let Some(replica) = slot.take() else { return Ok(()) };
        let path = writing_path(&self.root, block, replica.generation);
        fs::remove_file(path).map_err(|error| self.write_failed("removing an unfinished replica", error))
    }

    /// Creates the file of a replica if it was deferred. On an error the replica is discarded.
    pub(super) fn create_deferred(
        &self,
        block: BlockId,
        slot: &mut Option<IncompleteReplica>,
    ) -> Result<(), StoreError> {
        let Some(replica) = slot.take_if(|replica| replica.is_deferred) else { return Ok(()) };
        let path = writing_path(&self.root, block, replica.generation);
        let file = File::options().read(true).write(true).create(true).truncate(true).open(&path);
        let file = file.map_err(|error| self.write_failed("creating a replica", error))?;
        let header = self.header(block, replica.generation, replica.max_length, ReplicaFileState::Writing);
        if let Err(error) = file.write_all_at(&header.encode(), 0) {
            let _ = fs::remove_file(&path);
            return Err(self.write_failed("writing the header", error));
        }
        *slot = Some(IncompleteReplica { file: Some(file), is_deferred: false, ..replica });
        Ok(())
    }

    /// Returns the replica to resume, truncated to the acknowledged length (invariant 2). Returns `None` if there is no
    /// such replica and nothing was acknowledged, so that a new one suffices.
    fn find_resumable(
        &self,
        begin: &BeginWrite,
        resume: Resume,
        slot: &mut Option<IncompleteReplica>,
        newest: Option<GenStamp>,
    ) -> Result<Option<IncompleteReplica>, StoreError> {
        let offset = resume.offset.get();
        let Some(current) = newest.filter(|current| *current >= resume.from_generation) else {
            return match offset {
                0 => Ok(None),
                _ => Err(StoreError::NoSuchReplica { reason: "no generation has the acknowledged bytes" }),
            };
        };
        let is_incomplete = slot.as_ref().is_some_and(|replica| replica.generation == current);
        if !is_incomplete {
            self.reopen_final(begin.block, current, slot)?;
        }
        let mut replica = slot.take().expect("the replica is open for writing");
        let result = self.truncate_replica(begin, offset, &mut replica);
        if let Err(error) = result {
            // Keep the replica: another pipeline may resume it at a lower offset.
            replica.file = None;
            *slot = Some(replica);
            return Err(error);
        }
        Ok(Some(replica))
    }

    /// Moves a complete replica back to `writing/`, because its pipeline failed before the final acknowledgement.
    pub(super) fn reopen_final(
        &self,
        block: BlockId,
        generation: GenStamp,
        slot: &mut Option<IncompleteReplica>,
    ) -> Result<(), StoreError> {
        self.remove_unfinished(block, slot)?;
        let path = final_path(&self.root, block, generation);
        let change = self.inventory.change(block);
        let (stored, size) = self.describe_final(block, generation);
        let write_error = |error| self.write_failed("reopening a replica", error);
        match (fs::rename(&path, writing_path(&self.root, block, generation)), self.containers.entry(block, generation))
        {
            (Err(error), Some(entry)) if error.kind() == io::ErrorKind::NotFound => self.unpack_record(entry)?,
            (result, _) => result.map_err(write_error)?,
        }
        self.containers.remove(block, generation).map_err(write_error)?;
        change.deleted(block, generation, stored.as_ref(), size);
        drop(change);
        let replica = self.recover(block, generation, stored.map(|stored| stored.length))?;
        let intact = stored.is_some_and(|stored| stored.length.get() == replica.written.length);
        *slot = Some(IncompleteReplica { intact, ..replica });
        Ok(())
    }

    /// Truncates a replica to `offset` and gives it the generation of `begin`. Each step leaves a state that can be
    /// recovered after a crash.
    pub(super) fn truncate_replica(
        &self,
        begin: &BeginWrite,
        offset: u64,
        replica: &mut IncompleteReplica,
    ) -> Result<(), StoreError> {
        let available = replica.written.length;
        if available < offset {
            return Err(StoreError::Short { available, required: offset });
        }
        let old_path = writing_path(&self.root, begin.block, replica.generation);
        let file = File::options().read(true).write(true).open(&old_path).map_err(io_context("opening a replica"))?;
        let partial = truncated_checksum(&file, replica.layout, begin.block, replica.written, offset)?;
        let write_error = |error| self.write_failed("truncating a replica", error);
        let extent = Extent { length: offset, partial };
        // The bytes that stay must be durable before their mark replaces the older ones.
        self.sync_before_truncation(&file)?;
        let digest = replica.zeros.is_on().then(|| crc32fast::hash(&[]));
        let marks = SyncMarks { previous: extent, latest: extent, digest };
        if marks.are_needed() {
            // Write the new marks first: the old ones may lie in later chunks, and could not validate the truncated
            // chunk.
            self.write_sync_marks(&file, marks)?;
            self.sync_before_truncation(&file)?;
        }
        if let Some(checksum) = partial {
            file.write_all_at(&checksum.to_le_bytes(), replica.layout.checksum_offset(offset)).map_err(write_error)?;
            // The checksum must be durable before the file shrinks. A short chunk with the checksum of the longer one
            // would look like damage, whereas a long chunk with the new checksum is recovered as the matching prefix.
            self.sync_before_truncation(&file)?;
        }
        file.set_len(replica.layout.data(offset)).map_err(write_error)?;
        // The header precedes the rename: after a crash in between, recovery renames the file to the generation in the
        // header.
        let header = self.header(begin.block, begin.generation, replica.max_length, ReplicaFileState::Writing);
        self.rewrite_header(&file, &header)?;
        fs::rename(&old_path, writing_path(&self.root, begin.block, begin.generation)).map_err(write_error)?;
        replica.generation = begin.generation;
        replica.level = begin.level;
        replica.file = Some(file);
        replica.written = extent;
        replica.synced = extent;
        // Use a new cell, because the fenced writer may still update the old one.
        replica.acked = AckedExtent::new(extent);
        replica.writeback_end = replica.writeback_end.min(offset);
        replica.name_synced = false;
        if replica.zeros.is_on() {
            replica.zeros = ZerosAhead::on(Some(offset));
        }
        Ok(())
    }

    /// Stores verified packets in order, and syncs or finalizes the replica according to their flags.
    pub(crate) fn append(&self, block: BlockId, generation: GenStamp, packets: &[Packet]) -> Result<(), StoreError> {
        self.check_alive()?;
        self.with_slot(block, |slot| {
            // No fence check is needed: a fence or a newer writer would have created the deferred file.
            if let [only_packet] = packets
                && only_packet.flags.has(Flags::FINISH)
                && (1..=MAX_REPLICA).contains(&only_packet.end())
                && let Some(replica) = slot.take_if(|replica| replica.is_deferred && replica.generation == generation)
            {
                return self.finish_as_record(block, &replica, only_packet);
            }
            self.create_deferred(block, slot)?;
            let replica = match slot {
                Some(replica) if replica.generation == generation => replica,
                Some(newer) => return Err(StoreError::Stale { current: newer.generation }),
                None => return Err(StoreError::NoSuchReplica { reason: "it was deleted or finished" }),
            };
            self.check_fence(block, generation)?;
            let file = replica.file.take().ok_or(StoreError::NoSuchReplica { reason: "its writer was stopped" })?;
            // The packets are acknowledged together, so one sync serves all of them.
            let last_sync = packets.iter().rposition(|packet| packet.flags.has(Flags::SYNC));
            let (synced_packets, unsynced_packets) = packets.split_at(last_sync.map_or(0, |index| index + 1));
            if !synced_packets.is_empty() {
                self.store_all(&file, block, replica, synced_packets)?;
                self.sync_written(&file, replica)?;
            }
            if !unsynced_packets.is_empty() {
                self.store_all(&file, block, replica, unsynced_packets)?;
                self.mark_unsynced(&file, replica)?;
            }
            if packets.last().is_some_and(|packet| packet.flags.has(Flags::FINISH)) {
                return self.finish(&file, block, slot);
            }
            replica.file = Some(file);
            Ok(())
        })
    }

    pub(super) fn finish(
        &self,
        file: &File,
        block: BlockId,
        slot: &mut Option<IncompleteReplica>,
    ) -> Result<(), StoreError> {
        let replica = slot.as_ref().expect("the slot holds a replica");
        let generation = replica.generation;
        // An unsynced header or rename could hide the bytes that an earlier sync has acknowledged.
        let level = if replica.synced.length > 0 { replica.level.max(DurabilityLevel::Close) } else { replica.level };
        let supersedes = replica.supersedes;
        let state = ReplicaFileState::Final { length: ByteSize::new(replica.written.length) };
        let header = self.header(block, generation, replica.max_length, state);
        self.remove_zeros(file, replica)?;
        let change = self.inventory.change(block);
        let replaced = replica.is_replacement.then(|| self.describe_final(block, generation));
        self.finish_file(file, &header, level)?;
        if let Some((stored, size)) = &replaced {
            change.deleted(block, generation, stored.as_ref(), *size);
        }
        let size = file.metadata().map_or(0, |metadata| metadata.blocks() * 512);
        change.stored(&Stored { block, generation, length: ByteSize::new(replica.written.length) }, size);
        drop(change);
        *slot = None;
        if replaced.is_some() {
            // The rename has replaced a file, but only hides a record.
            self.containers
                .remove(block, generation)
                .map_err(|error| self.write_failed("deleting a replica", error))?;
        }
        self.remove_older(block, generation, supersedes)
    }

    fn finish_as_record(
        &self,
        block: BlockId,
        replica: &IncompleteReplica,
        only_packet: &Packet,
    ) -> Result<(), StoreError> {
        let generation = replica.generation;
        let length = ByteSize::new(only_packet.end());
        let header = self.header(block, generation, replica.max_length, ReplicaFileState::Final { length });
        let change = self.inventory.change(block);
        change.stored(&Stored { block, generation, length }, self.store_record(&header, only_packet)?);
        drop(change);
        self.remove_older(block, generation, replica.supersedes)
    }

    fn remove_older(&self, block: BlockId, generation: GenStamp, supersedes: bool) -> Result<(), StoreError> {
        if supersedes { self.remove_final_replicas(block, |older| older < generation) } else { Ok(()) }
    }

    /// Closes the writer's file. The replica remains until another pipeline resumes it or it is deleted.
    pub(crate) fn detach_writer(&self, block: BlockId, generation: GenStamp) {
        // This fails only for a replica that is unread, and thus has no writer.
        let _ = self.with_block(block, |slot| {
            if let Some(replica) = slot.as_mut().filter(|replica| replica.generation == generation) {
                replica.file = None;
            }
            Ok(())
        });
    }

    /// Deletes the replicas of a block up to and including `generation`. Succeeds if there are none, and does nothing
    /// while a newer generation is being written.
    pub(crate) fn delete(&self, block: BlockId, generation: GenStamp) -> Result<(), StoreError> {
        self.check_alive()?;
        self.with_block(block, |slot| {
            if slot.as_ref().is_some_and(|replica| replica.generation > generation) {
                return Ok(());
            }
            self.lift_fence(block, generation);
            self.record_deleted(block, generation);
            let file_generation = slot.take().map_or(generation, |replica| replica.generation);
            match fs::remove_file(writing_path(&self.root, block, file_generation)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(self.write_failed("deleting a replica", error));
                }
                Ok(()) | Err(_) => {}
            }
            self.remove_description(block)?;
            self.remove_final_replicas(block, |candidate| candidate <= generation)
        })
    }

    pub(super) fn remove_final_replicas(
        &self,
        block: BlockId,
        should_remove: impl Fn(GenStamp) -> bool,
    ) -> Result<(), StoreError> {
        for generation in self.final_generations(block)?.into_iter().filter(|candidate| should_remove(*candidate)) {
            let path = final_path(&self.root, block, generation);
            let change = self.inventory.change(block);
            let (stored, size) = self.describe_final(block, generation);
            let result = match fs::remove_file(path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
                Ok(()) | Err(_) => self.containers.remove(block, generation),
            };
            result.map_err(|error| self.write_failed("deleting a replica", error))?;
            change.deleted(block, generation, stored.as_ref(), size);
        }
        Ok(())
    }

    /// Returns the entry of a complete replica in the inventory, unless its header is unusable, and its size on disk.
    fn describe_final(&self, block: BlockId, generation: GenStamp) -> (Option<Stored>, u64) {
        (self.inspect(block, generation).ok().flatten().map(|(stored, _)| stored), self.size_of(block, generation))
    }

    fn header(
        &self,
        block: BlockId,
        generation: GenStamp,
        max_length: ByteSize,
        state: ReplicaFileState,
    ) -> ReplicaHeader {
        ReplicaHeader { cluster: self.cluster, block, generation, max_length, state }
    }
}

/// Returns the checksum of the last chunk after a truncation at `offset`, or `None` at a chunk boundary. The chunk is
/// verified first, because a new checksum would hide its damage.
fn truncated_checksum(
    file: &File,
    layout: ReplicaLayout,
    block: BlockId,
    written: Extent,
    offset: u64,
) -> Result<Option<u32>, StoreError> {
    let partial_length = (offset % CHUNK as u64) as usize;
    if partial_length == 0 {
        return Ok(None);
    }
    let start = offset - partial_length as u64;
    let mut chunk = vec![0; (written.length - start).min(CHUNK as u64) as usize];
    file.read_exact_at(&mut chunk, layout.data(start)).map_err(io_context("reading the last chunk"))?;
    let chunk_index = start / CHUNK as u64;
    let expected = match written.partial {
        Some(expected) if written.length - start < CHUNK as u64 => expected,
        Some(_) | None => read_checksum(file, layout, start)?,
    };
    if word(block, chunk_index, &chunk) != expected {
        return Err(StoreError::Damaged { reason: format!("chunk {chunk_index} does not match its checksum") });
    }
    Ok(Some(word(block, chunk_index, &chunk[..partial_length])))
}
