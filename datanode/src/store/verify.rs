//! Reads complete replicas from the disk and verifies their checksums.

use std::io;
use std::os::unix::fs::FileExt;

use rustix::fs::Advice;
use transfer::frame::MAX_DATA;
use types::checksum::{self, CHUNK};
use types::{BlockId, ByteSize, GenStamp};

use super::StoreError;
use super::error::{io_context, read_with_retry};
use super::read::ReadableReplica;
use super::volume::Volume;

/// Verifies a replica one piece at a time.
#[derive(Debug)]
pub(crate) struct ReplicaVerifier {
    block: BlockId,
    replica: ReadableReplica,
    /// The number of bytes verified so far.
    position: u64,
}

impl ReplicaVerifier {
    fn new(block: BlockId, replica: ReadableReplica) -> Self {
        // Evict the file from the page cache, so that the disk is read. This is only advice, so errors are ignored.
        let _ = rustix::fs::fadvise(&replica.file, 0, None, Advice::DontNeed);
        Self { block, replica, position: 0 }
    }

    /// Returns the offset of the next piece.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// Verifies the next piece and returns its length, or 0 at the end.
    pub(crate) fn next_piece(&mut self) -> Result<u64, StoreError> {
        let size = (self.replica.extent.length - self.position).min(MAX_DATA as u64);
        read_with_retry(|| self.verify_range(self.position, size))?;
        self.position += size;
        Ok(size)
    }

    fn verify_range(&self, offset: u64, size: u64) -> Result<(), StoreError> {
        let mut data = vec![0; size as usize];
        let mut checksums = Vec::new();
        let mut read = || -> io::Result<()> {
            self.replica.file.read_exact_at(&mut data, self.replica.data(offset))?;
            self.replica.read_checksums(offset, size, &mut checksums)
        };
        read().map_err(io_context("reading the replica back"))?;
        checksum::verify(self.block, offset / CHUNK as u64, &data, &checksums)
            .map_err(|mismatch| StoreError::Damaged { reason: mismatch.to_string() })
    }
}

impl Volume {
    /// Verifies that a replica is complete, has `length` bytes, and matches its checksums.
    pub(crate) fn verify(&self, block: BlockId, generation: GenStamp, length: ByteSize) -> Result<(), StoreError> {
        self.containers.evict(block, generation);
        let replica = self.open_replica(block, generation)?;
        if !replica.complete || replica.extent.length != length.get() {
            return Err(StoreError::Short { available: replica.extent.length, required: length.get() });
        }
        let mut verifier = ReplicaVerifier::new(block, replica);
        while verifier.next_piece()? > 0 {}
        Ok(())
    }

    /// Opens a complete replica for verification. Returns `None` if this generation does not exist or is being written.
    pub(crate) fn begin_verify(
        &self,
        block: BlockId,
        generation: GenStamp,
    ) -> Result<Option<ReplicaVerifier>, StoreError> {
        self.containers.evict(block, generation);
        match self.open_replica(block, generation) {
            Ok(replica) if replica.complete => Ok(Some(ReplicaVerifier::new(block, replica))),
            Ok(_) | Err(StoreError::NoSuchReplica { .. } | StoreError::Stale { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns whether the piece at `offset` is damaged. It is read under the lock of the block, because a concurrent
    /// truncation or deletion also looks like damage.
    pub(crate) fn is_damaged(&self, block: BlockId, generation: GenStamp, offset: u64) -> Result<bool, StoreError> {
        self.check_alive()?;
        self.with_block(block, |slot| {
            if slot.as_ref().is_some_and(|replica| replica.generation >= generation && !replica.is_replacement) {
                return Ok(false);
            }
            self.containers.evict(block, generation);
            let result = self.open_final(block, generation).and_then(|replica| {
                let size = replica.extent.length.saturating_sub(offset).min(MAX_DATA as u64);
                ReplicaVerifier::new(block, replica).verify_range(offset, size)
            });
            match result {
                Ok(()) | Err(StoreError::NoSuchReplica { .. } | StoreError::Stale { .. }) => Ok(false),
                Err(error) if error.is_damage() => Ok(true),
                Err(error) => Err(error),
            }
        })
    }
}
