//! Finalizes a replica whose writer is lost, on the leader's orders. This takes two steps, because all replicas of the
//! block must end at the same length.
//!
//! 1. [`Volume::offer`] fences the writer and determines how much of the replica verifies. The replica does not change,
//!    so readers can continue.
//! 2. [`Volume::end`] truncates the replica to the agreed length and finalizes it under the generation of the recovery,
//!    always with the durability of level close. No bytes are removed before this step.
//!
//! Both steps are idempotent, and after a crash between them the replica can be offered again. The fence is kept only
//! in memory. That is sufficient, because a writer that reconnects after a restart is the only writer of the block: it
//! continues with the same bytes, and the second step fails if any of the agreed bytes are missing.

use std::fs::File;

use transfer::{DurabilityLevel, Resume};
use types::{BlockId, BlockOffset, ByteSize, GenStamp};

use super::StoreError;
use super::error::io_context;
use super::recovery::{read_sync_marks, verified_length};
use super::volume::Volume;
use super::write::BeginWrite;
use crate::replica::writing_path;
use crate::store::writing::IncompleteReplica;

/// The part of a replica that a recovery can rely on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TakeoverOffer {
    /// The length of the prefix that matches its checksums.
    pub(crate) length: ByteSize,
    /// Whether the prefix is known to contain all bytes ever stored. False for an incomplete replica after a restart.
    pub(crate) intact: bool,
    /// The replica was synced, and verifies at least up to its older sync mark.
    pub(crate) reaches_sync_mark: bool,
}

impl Volume {
    /// Fences the writers of generations below `recovery`, and returns the verified extent of the newest replica.
    pub(crate) fn offer(&self, block: BlockId, recovery: GenStamp) -> Result<TakeoverOffer, StoreError> {
        self.check_alive()?;
        self.with_block(block, |slot| {
            let newest = self.newest_generation(block, slot.as_ref())?;
            self.check_fence(block, recovery)?;
            if newest > recovery {
                return Err(StoreError::Stale { current: newest });
            }
            self.raise_fence(block, recovery);
            if !recovery.continues(newest) {
                return Err(StoreError::NoSuchReplica { reason: "its generation does not precede that of the block" });
            }
            let (file, layout, extent, intact) = match slot {
                Some(replica) if replica.generation == newest => {
                    replica.file = None;
                    let file =
                        File::open(writing_path(&self.root, block, newest)).map_err(io_context("opening a replica"))?;
                    (file, replica.layout, replica.written, replica.intact)
                }
                Some(_) | None => {
                    let replica = self.open_final(block, newest)?;
                    let layout = replica.layout();
                    (replica.file, layout, replica.extent, true)
                }
            };
            let length = verified_length(&file, layout, block, 0, extent)?;
            let marks = read_sync_marks(&file)?;
            let reaches_sync_mark = marks.latest.length > 0 && length >= marks.previous.length;
            let intact = intact && length == extent.length;
            Ok(TakeoverOffer { length: ByteSize::new(length), intact, reaches_sync_mark })
        })
    }

    /// Finalizes the replica at `length` under the generation `recovery`. Fails if fewer bytes verify.
    pub(crate) fn end(&self, block: BlockId, recovery: GenStamp, length: ByteSize) -> Result<(), StoreError> {
        self.check_alive()?;
        self.with_block(block, |writing| {
            let newest = self.newest_generation(block, writing.as_ref())?;
            self.check_fence(block, recovery)?;
            if newest > recovery {
                return Err(StoreError::Stale { current: newest });
            }
            let is_incomplete = writing.as_ref().is_some_and(|writing| writing.generation == newest);
            if !is_incomplete && newest == recovery {
                return self.confirm_finalized(block, recovery, length);
            }
            if !is_incomplete {
                self.reopen_final(block, newest, writing)?;
            }
            let replica = writing.as_mut().expect("the replica is open for writing");
            let file = self.verify_and_truncate(block, recovery, length, replica)?;
            replica.level = DurabilityLevel::Close;
            self.finish(&file, block, writing)?;
            self.lift_fence(block, recovery);
            Ok(())
        })
    }

    /// Returns the newest generation of the block on this volume. Fails if there is none.
    pub(super) fn newest_generation(
        &self,
        block: BlockId,
        replica: Option<&IncompleteReplica>,
    ) -> Result<GenStamp, StoreError> {
        let final_generations = self.final_generations(block)?;
        let newest = replica.map(|replica| replica.generation).into_iter().chain(final_generations).max();
        newest.ok_or(StoreError::NoSuchReplica { reason: "no generation of the block exists" })
    }

    /// Handles a repeated order to finalize a replica. Syncs again, because the process may have stopped between the
    /// rename and its sync.
    fn confirm_finalized(&self, block: BlockId, recovery: GenStamp, length: ByteSize) -> Result<(), StoreError> {
        let available = self.open_final(block, recovery)?.extent.length;
        if available != length.get() {
            return Err(StoreError::Short { available, required: length.get() });
        }
        self.sync_final(block, recovery)?;
        self.lift_fence(block, recovery);
        Ok(())
    }

    /// Verifies the first `length` bytes again, truncates the replica to them, and returns its open file.
    fn verify_and_truncate(
        &self,
        block: BlockId,
        recovery: GenStamp,
        length: ByteSize,
        replica: &mut IncompleteReplica,
    ) -> Result<File, StoreError> {
        let path = writing_path(&self.root, block, replica.generation);
        let file = File::open(path).map_err(io_context("opening a replica"))?;
        let available = verified_length(&file, replica.layout, block, 0, replica.written)?;
        if available < length.get() {
            return Err(StoreError::Short { available, required: length.get() });
        }
        // Damage after the new end is harmless, provided that the chunk that contains the end is intact.
        let resume = Resume { from_generation: replica.generation, offset: BlockOffset::new(length.get()) };
        let begin = BeginWrite {
            block,
            generation: recovery,
            level: DurabilityLevel::Close,
            max_length: replica.max_length,
            resume: Some(resume),
        };
        if replica.generation < recovery || replica.written.length != length.get() {
            self.truncate_replica(&begin, length.get(), replica)?;
        }
        match replica.file.take() {
            Some(file) => Ok(file),
            None => File::options()
                .read(true)
                .write(true)
                .open(writing_path(&self.root, block, recovery))
                .map_err(io_context("opening a replica")),
        }
    }
}
