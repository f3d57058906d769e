//! Determines the usable extent of a replica that was being written when the process stopped.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;

use transfer::frame::MAX_DATA;
use transfer::{DurabilityLevel, Extent};
use types::checksum::{self, CHUNK, chunks_in, word};
use types::{BlockId, ByteSize, GenStamp};

use super::StoreError;
use super::error::io_context;
use super::read_mode::ReadMode;
use super::volume::Volume;
use crate::replica::{ReplicaHeader, ReplicaLayout, SyncMarks, writing_path};
use crate::store::read::read_checksum;
use crate::store::writing::{AckedExtent, IncompleteReplica, ZerosAhead};

impl Volume {
    /// Loads a file in `writing/` that this process has not written. `complete` is its length if it was moved from
    /// `final/`.
    pub(super) fn recover(
        &self,
        block: BlockId,
        name_generation: GenStamp,
        complete: Option<ByteSize>,
    ) -> Result<IncompleteReplica, StoreError> {
        let path = writing_path(&self.root, block, name_generation);
        let file = File::options().read(true).write(true).open(&path).map_err(io_context("opening a replica"))?;
        let header = self.read_header(&file, block)?;
        if header.generation < name_generation {
            return Err(StoreError::Damaged { reason: format!("the header belongs to {}", header.generation) });
        }
        if header.generation > name_generation {
            // The process stopped between writing the header of a new generation and renaming the file. The header is
            // authoritative: later writes may have been synced, and the name only locates the file.
            let new = writing_path(&self.root, block, header.generation);
            fs::rename(&path, new).map_err(|error| self.write_failed("renaming a replica", error))?;
        }
        let layout = ReplicaLayout::new(header.max_length);
        let size = file.metadata().map_err(io_context("reading the file size"))?.len();
        let length = layout.length(size).min(complete.unwrap_or(header.max_length).get());
        let marks = read_sync_marks(&file)?;
        let extent = match (marks.digest, complete) {
            (Some(_), None) => marked_extent(&file, layout, block, length, marks)?,
            (Some(_), Some(_)) | (None, _) => usable_extent(&file, layout, block, length, marks)?,
        };
        Ok(IncompleteReplica {
            generation: header.generation,
            max_length: header.max_length,
            layout,
            level: DurabilityLevel::Close,
            file: None,
            is_deferred: false,
            written: extent,
            synced: Extent::default(),
            acked: AckedExtent::new(extent),
            writeback_end: extent.length,
            name_synced: false,
            intact: false,
            is_replacement: false,
            supersedes: true,
            zeros: if marks.digest.is_some() { ZerosAhead::on(None) } else { ZerosAhead::OFF },
            cache: None,
        })
    }

    /// Reads and checks the header of an open file.
    pub(super) fn read_header(&self, file: &File, block: BlockId) -> Result<ReplicaHeader, StoreError> {
        self.read_header_in(ReadMode::Blocking, file, block)
    }

    pub(super) fn read_header_in(
        &self,
        mode: ReadMode,
        file: &File,
        block: BlockId,
    ) -> Result<ReplicaHeader, StoreError> {
        let mut bytes = [0; ReplicaHeader::READ];
        mode.read_exact_at(file, &mut bytes, 0).map_err(|error| match error.kind() {
            std::io::ErrorKind::UnexpectedEof => StoreError::Damaged { reason: "the header is truncated".to_owned() },
            _ => io_context("reading the header")(error),
        })?;
        let header = ReplicaHeader::decode(&bytes)?;
        if header.block != block || header.cluster != self.cluster {
            let ReplicaHeader { block, cluster, .. } = header;
            return Err(StoreError::Damaged { reason: format!("the header belongs to {block} of cluster {cluster}") });
        }
        Ok(header)
    }
}

pub(super) fn read_sync_marks(file: &File) -> Result<SyncMarks, StoreError> {
    let mut bytes = [0; SyncMarks::SIZE];
    match file.read_exact_at(&mut bytes, SyncMarks::OFFSET) {
        Ok(()) => Ok(SyncMarks::decode(&bytes).unwrap_or_default()),
        Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => Ok(SyncMarks::default()),
        Err(error) => Err(io_context("reading the sync marks")(error)),
    }
}

/// Returns the extent of a file that may end in preallocated zeros. The result is one of the two sync marks unless the
/// file is truncated.
fn marked_extent(
    file: &File,
    layout: ReplicaLayout,
    block: BlockId,
    length: u64,
    marks: SyncMarks,
) -> Result<Extent, StoreError> {
    let SyncMarks { previous, latest, digest } = marks;
    if length < previous.length {
        // Only damage shortens a file below a completed sync.
        return usable_extent(file, layout, block, length, marks);
    }
    let from = previous.length - previous.length % CHUNK as u64;
    // The checksums alone are ambiguous: the checksum of a short chunk may also match the chunk padded with zeros.
    let has_latest = (previous.length..=length).contains(&latest.length)
        && verified_length(file, layout, block, from, latest)? == latest.length
        && Some(digest_of(file, layout, previous.length, latest.length)?) == digest;
    Ok(if has_latest { latest } else { previous })
}

/// Returns the CRC-32 of the data between two offsets.
fn digest_of(file: &File, layout: ReplicaLayout, from: u64, to: u64) -> Result<u32, StoreError> {
    let mut digest = crc32fast::Hasher::new();
    let mut data = Vec::new();
    for offset in (from..to).step_by(MAX_DATA) {
        data.resize((to - offset).min(MAX_DATA as u64) as usize, 0);
        file.read_exact_at(&mut data, layout.data(offset)).map_err(io_context("reading a replica"))?;
        digest.update(&data);
    }
    Ok(digest.finalize())
}

/// Returns the extent of a file with `length` bytes of data that survived a crash.
///
/// A chunk that was short at a sync, or is short now, may have reached the disk at another time than its checksum. The replica
/// ends in the first of these that is incomplete.
fn usable_extent(
    file: &File,
    layout: ReplicaLayout,
    block: BlockId,
    length: u64,
    marks: SyncMarks,
) -> Result<Extent, StoreError> {
    let ends = marks.short_chunks().map(|mark| mark.length).chain([length]);
    let starts: BTreeSet<u64> = ends.map(|end| end - end % CHUNK as u64).filter(|start| *start < length).collect();
    for start in starts {
        let mut chunk = vec![0; (length - start).min(CHUNK as u64) as usize];
        file.read_exact_at(&mut chunk, layout.data(start)).map_err(io_context("reading a chunk"))?;
        let prefix = longest_valid_prefix(block, start, &chunk, read_checksum(file, layout, start)?, marks);
        if prefix.length < start + CHUNK as u64 {
            return Ok(prefix);
        }
    }
    Ok(Extent { length, partial: None })
}

/// Returns the longest extent into the chunk at `start` that matches the stored checksum or a sync mark.
fn longest_valid_prefix(block: BlockId, start: u64, chunk: &[u8], stored: u32, marks: SyncMarks) -> Extent {
    let number = start / CHUNK as u64;
    let mut prefixes = (1..=chunk.len())
        .rev()
        .map(|end| Extent { length: start + end as u64, partial: Some(word(block, number, &chunk[..end])) });
    prefixes
        .find(|prefix| prefix.partial == Some(stored) || marks.short_chunks().any(|mark| mark == *prefix))
        .unwrap_or(Extent { length: start, partial: None })
}

/// Returns the length up to which `extent` matches its checksums. The check begins at `from`, which is a chunk boundary.
///
/// It reads through the page cache, as a reader would.
pub(super) fn verified_length(
    file: &File,
    layout: ReplicaLayout,
    block: BlockId,
    from: u64,
    extent: Extent,
) -> Result<u64, StoreError> {
    let mut data = vec![0; MAX_DATA];
    let mut checksums = Vec::new();
    let mut offset = from;
    while offset < extent.length {
        let size = (extent.length - offset).min(MAX_DATA as u64);
        let data = &mut data[..size as usize];
        file.read_exact_at(data, layout.data(offset)).map_err(io_context("reading a replica"))?;
        checksums.resize(4 * chunks_in(size) as usize, 0);
        file.read_exact_at(&mut checksums, layout.checksum_offset(offset)).map_err(io_context("reading checksums"))?;
        if let Some(stored) = extent.partial.filter(|_| offset + size == extent.length) {
            let last = checksums.len() - 4;
            checksums[last..].copy_from_slice(&stored.to_le_bytes());
        }
        for (index, (chunk, stored)) in data.chunks(CHUNK).zip(checksums.chunks(4)).enumerate() {
            let start = offset + (index * CHUNK) as u64;
            if checksum::verify(block, start / CHUNK as u64, chunk, stored).is_err() {
                return Ok(start);
            }
        }
        offset += size;
    }
    Ok(extent.length)
}
