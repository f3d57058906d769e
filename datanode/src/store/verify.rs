//! Reads replicas from the disk and verifies their checksums.

use std::io;
use std::os::unix::fs::FileExt;

use rustix::fs::Advice;
use transfer::frame::MAX_DATA;
use types::checksum::{self, CHUNK};
use types::inventory::Bucket;
use types::{BlockId, ByteSize, GenStamp};

use super::StoreError;
use super::error::{io_context, read_with_retry};
use super::read::ReadableReplica;
use super::volume::Volume;
use super::writing::IncompleteReplica;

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

    /// Verifies the pieces before `end`, which is a chunk boundary or the end of the replica.
    fn verify_until(&self, end: u64) -> Result<(), StoreError> {
        let verify_piece = |offset| read_with_retry(|| self.verify_range(offset, (end - offset).min(MAX_DATA as u64)));
        (0..end).step_by(MAX_DATA).try_for_each(verify_piece)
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
        ReplicaVerifier::new(block, replica).verify_until(length.get())
    }

    /// Verifies that a reader of an open block would get its first `length` bytes. A crash may have torn later ones.
    pub(crate) fn verify_visible(
        &self,
        block: BlockId,
        generation: GenStamp,
        length: ByteSize,
    ) -> Result<(), StoreError> {
        let replica = self.open_prefix(block, generation)?;
        let available = replica.extent.length;
        if available < length.get() {
            return Err(StoreError::Short { available, required: length.get() });
        }
        ReplicaVerifier::new(block, replica).verify_until(length.get().next_multiple_of(CHUNK as u64).min(available))
    }

    /// Returns the replicas of a bucket that a scrub verifies, in order. An open one can stay open for weeks.
    pub(crate) fn replicas_to_scrub(&self, bucket: Bucket) -> Result<Vec<(BlockId, GenStamp)>, StoreError> {
        let mut replicas = self.open_replicas(bucket);
        replicas.extend(self.names(bucket)?);
        replicas.sort_unstable();
        replicas.dedup();
        Ok(replicas)
    }

    /// Opens a replica for a scrub. Returns `None` if this generation does not exist, or is incomplete and has no writer.
    pub(crate) fn begin_verify(
        &self,
        block: BlockId,
        generation: GenStamp,
    ) -> Result<Option<ReplicaVerifier>, StoreError> {
        self.check_alive()?;
        self.with_block(block, |slot| self.verifier_of(block, generation, slot.as_ref()))
    }

    /// Returns whether the piece at `offset` is damaged. It is read under the lock of the block, because a concurrent
    /// truncation or deletion also looks like damage.
    pub(crate) fn is_damaged(&self, block: BlockId, generation: GenStamp, offset: u64) -> Result<bool, StoreError> {
        self.check_alive()?;
        self.with_block(block, |slot| {
            let result = self.verifier_of(block, generation, slot.as_ref()).and_then(|verifier| {
                let Some(verifier) = verifier else { return Ok(()) };
                verifier
                    .verify_range(offset, verifier.replica.extent.length.saturating_sub(offset).min(MAX_DATA as u64))
            });
            match result {
                Ok(()) => Ok(false),
                Err(error) if error.is_damage() => Ok(true),
                Err(error) => Err(error),
            }
        })
    }

    /// Does the work of [`Self::begin_verify`], under the lock of the block.
    fn verifier_of(
        &self,
        block: BlockId,
        generation: GenStamp,
        incomplete: Option<&IncompleteReplica>,
    ) -> Result<Option<ReplicaVerifier>, StoreError> {
        let replica = match incomplete.filter(|replica| replica.generation >= generation && !replica.is_replacement) {
            Some(replica) if replica.generation == generation && replica.file.is_some() => {
                self.open_incomplete(block, replica)
            }
            // A crash may have torn its end, and recovery and repair verify it before they use it.
            Some(_) => return Ok(None),
            None => {
                self.containers.evict(block, generation);
                read_with_retry(|| self.open_final(block, generation))
            }
        };
        match replica {
            Ok(replica) => Ok(Some(ReplicaVerifier::new(block, replica))),
            Err(StoreError::NoSuchReplica { .. } | StoreError::Stale { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
