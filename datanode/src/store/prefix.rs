//! Uses a replica that has missed later generations of its block. It is a prefix of the same bytes, because a block has one writer.

use types::{BlockId, GenStamp};

use super::StoreError;
use super::read::ReadableReplica;
use super::volume::Volume;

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
}
