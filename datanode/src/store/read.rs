//! Opens replicas for reading.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use transfer::{Extent, ReadPiece};
use types::checksum::chunks_in;
use types::{BlockId, BlockOffset, GenStamp};

use super::StoreError;
use super::error::{io_context, read_with_retry};
use super::read_mode::ReadMode;
use super::volume::Volume;
use super::writing::IncompleteReplica;
use crate::replica::{ReplicaFileState, ReplicaLayout, final_path, writing_path};

/// An open replica with its readable extent.
#[derive(Debug)]
pub(crate) struct ReadableReplica {
    pub(crate) file: File,
    pub(crate) extent: Extent,
    /// Whether the replica is finalized.
    pub(crate) complete: bool,
    layout: ReplicaLayout,
}

impl ReadableReplica {
    pub(super) const fn layout(&self) -> ReplicaLayout {
        self.layout
    }

    /// Returns the file position of the byte at `offset` of the block.
    pub(crate) fn data(&self, offset: u64) -> u64 {
        self.layout.data(offset)
    }

    /// Returns the file position of the checksum of the chunk that contains `offset`.
    pub(crate) fn checksum_offset(&self, offset: u64) -> u64 {
        self.layout.checksum_offset(offset)
    }

    /// Appends the checksums of a range to `checksums`. The range must start at a chunk boundary, and end at one or at
    /// the end of the extent.
    pub(crate) fn read_checksums(&self, offset: u64, length: u64, checksums: &mut Vec<u8>) -> io::Result<()> {
        self.read_checksums_in(ReadMode::Blocking, offset, length, checksums)
    }

    /// Replaces `checksums` and fills `data`, for a range that is aligned as for [`Self::read_checksums`].
    pub(crate) fn read_into(
        &self,
        mode: ReadMode,
        offset: u64,
        checksums: &mut Vec<u8>,
        data: &mut [u8],
    ) -> io::Result<()> {
        checksums.clear();
        self.read_checksums_in(mode, offset, data.len() as u64, checksums)?;
        mode.read_exact_at(&self.file, data, self.data(offset))
    }

    fn read_checksums_in(&self, mode: ReadMode, offset: u64, length: u64, checksums: &mut Vec<u8>) -> io::Result<()> {
        let start = checksums.len();
        checksums.resize(start + 4 * chunks_in(length) as usize, 0);
        mode.read_exact_at(&self.file, &mut checksums[start..], self.layout.checksum_offset(offset))?;
        // The stored checksum of the last chunk may cover bytes that are not acknowledged yet.
        if let Some(checksum) = self.extent.partial.filter(|_| length > 0 && offset + length == self.extent.length) {
            let last = checksums.len() - 4;
            checksums[last..].copy_from_slice(&checksum.to_le_bytes());
        }
        Ok(())
    }

    /// Reads a range with its checksums, without verifying it. The range must be aligned as for
    /// [`Self::read_checksums`].
    pub(crate) fn piece(&self, offset: BlockOffset, length: u64) -> Result<ReadPiece, StoreError> {
        let mut checksums = Vec::new();
        let mut data = vec![0; length as usize];
        self.read_into(ReadMode::Blocking, offset.get(), &mut checksums, &mut data)
            .map_err(io_context("reading a replica"))?;
        Ok(ReadPiece { offset, words: checksums.into(), data: data.into() })
    }
}

impl Volume {
    /// Opens the replica of exactly this generation.
    pub(crate) fn open_replica(&self, block: BlockId, generation: GenStamp) -> Result<ReadableReplica, StoreError> {
        self.check_alive()?;
        self.with_block(block, |slot| match slot {
            Some(replica) if replica.generation == generation && !replica.is_replacement => {
                self.open_incomplete(block, replica)
            }
            Some(newer_replica) if newer_replica.generation > generation => {
                Err(StoreError::Stale { current: newer_replica.generation })
            }
            Some(_) | None => read_with_retry(|| self.open_final(block, generation)),
        })
    }

    /// Opens the acknowledged bytes of a replica. The caller holds the lock of the block.
    pub(super) fn open_incomplete(
        &self,
        block: BlockId,
        replica: &IncompleteReplica,
    ) -> Result<ReadableReplica, StoreError> {
        let path = writing_path(&self.root, block, replica.generation);
        let file = File::open(path).map_err(io_context("opening a replica"))?;
        Ok(ReadableReplica { file, extent: replica.acked.get(), complete: false, layout: replica.layout })
    }

    pub(super) fn open_final(&self, block: BlockId, generation: GenStamp) -> Result<ReadableReplica, StoreError> {
        let file = match File::open(final_path(&self.root, block, generation)) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                if let Some((file, length)) = self.containers.copy(block, generation)? {
                    let extent = Extent { length, partial: None };
                    return Ok(ReadableReplica { file, extent, complete: true, layout: ReplicaLayout::RECORD });
                }
                return Err(match self.final_generations(block)?.into_iter().max() {
                    Some(current) if current > generation => StoreError::Stale { current },
                    Some(_) => StoreError::NoSuchReplica { reason: "only an older generation exists" },
                    None => StoreError::NoSuchReplica { reason: "no generation of the block exists" },
                });
            }
            Err(error) => return Err(io_context("opening a replica")(error)),
        };
        self.check_final(file, (block, generation), ReadMode::Blocking)
    }

    /// Checks the header and the size of the file of a complete replica.
    pub(super) fn check_final(
        &self,
        file: File,
        (block, generation): (BlockId, GenStamp),
        mode: ReadMode,
    ) -> Result<ReadableReplica, StoreError> {
        let header = self.read_header_in(mode, &file, block)?;
        let ReplicaFileState::Final { length } = header.state else {
            return Err(StoreError::Damaged { reason: "the header marks it as being written".to_owned() });
        };
        if header.generation != generation {
            return Err(StoreError::Damaged { reason: format!("the header belongs to {}", header.generation) });
        }
        let layout = ReplicaLayout::new(header.max_length);
        let size = file.metadata().map_err(io_context("reading the file size"))?.len();
        if layout.length(size) < length.get() {
            let reason = format!("the file ends after {} of {length} bytes", layout.length(size));
            return Err(StoreError::Damaged { reason });
        }
        let extent = Extent { length: length.get(), partial: None };
        Ok(ReadableReplica { file, extent, complete: true, layout })
    }
}

/// Reads the stored checksum of the chunk that contains `offset`.
pub(crate) fn read_checksum(file: &File, layout: ReplicaLayout, offset: u64) -> Result<u32, StoreError> {
    let mut bytes = [0; 4];
    file.read_exact_at(&mut bytes, layout.checksum_offset(offset)).map_err(io_context("reading a checksum"))?;
    Ok(u32::from_le_bytes(bytes))
}
