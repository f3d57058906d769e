//! Uses a replica that has missed later generations of its block. It is a prefix of the same bytes, because a block has one writer.

use std::fs::File;

use transfer::DurabilityLevel;
use types::{BlockId, ByteSize, GenStamp};

use super::StoreError;
use super::error::io_context;
use super::read::ReadableReplica;
use super::recovery::verified_length;
use super::volume::Volume;
use super::write::BeginWrite;
use crate::replica::writing_path;

impl Volume {
    /// Opens the replica of this generation, or else one of an earlier generation, which is never reported as complete.
    pub(crate) fn open_prefix(&self, block: BlockId, generation: GenStamp) -> Result<ReadableReplica, StoreError> {
        let absence = match self.open_replica(block, generation) {
            Err(error @ StoreError::NoSuchReplica { .. }) => error,
            result => return result,
        };
        let newest = self.with_block(block, |slot| self.newest_generation(block, slot.as_ref()))?;
        if !generation.continues(newest) {
            return Err(absence);
        }
        let mut replica = self.open_replica(block, newest)?;
        replica.complete = false;
        Ok(replica)
    }

    /// Makes the caller the writer of the existing replica, under `generation`. The replica is truncated to the bytes that
    /// verify, and to at most `limit`. Returns its new length.
    pub(crate) fn resume_prefix(
        &self,
        block: BlockId,
        generation: GenStamp,
        limit: ByteSize,
    ) -> Result<u64, StoreError> {
        self.check_alive()?;
        self.with_block(block, |slot| {
            let newest = self.newest_generation(block, slot.as_ref())?;
            if !generation.continues(newest) {
                return Err(StoreError::NoSuchReplica { reason: "its generation does not precede that of the block" });
            }
            self.check_fence(block, generation)?;
            if slot.as_ref().is_none_or(|replica| replica.generation != newest) {
                self.reopen_final(block, newest, slot)?;
            }
            let replica = slot.as_mut().expect("the replica is open for writing");
            let file = File::open(writing_path(&self.root, block, newest)).map_err(io_context("opening a replica"))?;
            let length = verified_length(&file, replica.layout, block, 0, replica.written)?.min(limit.get());
            let level = DurabilityLevel::Close;
            let begin = BeginWrite { block, generation, level, max_length: replica.max_length, resume: None };
            self.truncate_replica(&begin, length, replica)?;
            self.lift_fence(block, generation);
            Ok(length)
        })
    }
}
