//! Builds a replica beside a damaged one of the same generation, whose intact chunks may be the last (invariant 5).
//!
//! Readers get the old replica until the new one is renamed over it. After a crash, the unfinished one is removed.

use types::{BlockId, GenStamp};

use super::StoreError;
use super::volume::Volume;
use super::write::BeginWrite;
use crate::store::writing::IncompleteReplica;

impl Volume {
    /// Like [`Self::begin`], for a volume that has this generation already. Returns whether that replica is complete, and
    /// thus stays for now.
    pub(crate) fn begin_replacement(&self, begin: &BeginWrite) -> Result<bool, StoreError> {
        let BeginWrite { block, generation, .. } = *begin;
        self.check_alive()?;
        self.with_block(block, |slot| {
            let current = self.newest_generation(block, slot.as_ref())?;
            if current > generation {
                return Err(StoreError::Stale { current });
            }
            self.check_fence(block, generation)?;
            let is_replacement = self.final_generations(block)?.contains(&generation);
            *slot = Some(IncompleteReplica { is_replacement, ..self.create(begin, slot)? });
            self.create_deferred(block, slot).map(|()| is_replacement)
        })
    }

    /// Removes the unfinished replica of a generation, and leaves all complete ones.
    pub(crate) fn discard_unfinished(&self, block: BlockId, generation: GenStamp) -> Result<(), StoreError> {
        self.with_block(block, |slot| {
            self.remove_unfinished(block, &mut slot.take_if(|replica| replica.generation == generation))
        })
    }
}
