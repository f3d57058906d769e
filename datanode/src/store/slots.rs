//! The lock of each block on a volume, and the incomplete replica that it guards.

use std::fs;
use std::sync::Arc;

use nonpoison::Mutex;
use tracing::warn;
use types::inventory::Bucket;
use types::{BlockId, GenStamp};

use super::StoreError;
use super::error::read_with_retry;
use super::volume::Volume;
use super::writing::{BlockSlot, IncompleteReplica, SlotState};
use crate::disk_error::DiskErrorKind;
use crate::replica::writing_path;

impl Volume {
    /// Runs `work` on the incomplete replica of a block, under the lock of the block. If `work` leaves `None`, the slot
    /// is removed.
    pub(super) fn with_block<T>(
        &self,
        block: BlockId,
        work: impl FnOnce(&mut Option<IncompleteReplica>) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        self.with_slot(block, |slot| {
            if let Err(error) = self.create_deferred(block, slot) {
                warn!(%block, storage = %self.storage, %error, "cannot create an empty replica; discarding it");
            }
            work(slot)
        })
    }

    /// Like [`Self::with_block`], but does not create a deferred file first.
    pub(super) fn with_slot<T>(
        &self,
        block: BlockId,
        work: impl FnOnce(&mut Option<IncompleteReplica>) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        loop {
            let slot = Arc::clone(self.blocks.lock().entry(block).or_default());
            let mut slot = slot.lock();
            if slot.removed {
                continue;
            }
            if let SlotState::Unread(generation) = slot.writing {
                slot.writing = self.load(block, generation)?;
            }
            let (mut writing, unread) = match std::mem::take(&mut slot.writing) {
                SlotState::Empty => (None, None),
                SlotState::Unread(generation) => (None, Some(generation)),
                SlotState::Writing(writing) => (Some(writing), None),
            };
            let result = work(&mut writing);
            match (writing, unread) {
                (None, Some(generation)) if self.check_not_deleted(block, generation).is_ok() => {
                    slot.writing = SlotState::Unread(generation);
                }
                (writing, unread) => {
                    // A writer of the same generation has reused the file.
                    let current = writing.as_ref().map(|writing| writing.generation);
                    if let Some(generation) = unread.filter(|_| unread != current) {
                        self.remove_unusable(block, generation);
                    }
                    slot.writing = writing.map_or(SlotState::Empty, SlotState::Writing);
                }
            }
            if matches!(slot.writing, SlotState::Empty) {
                slot.removed = true;
                self.blocks.lock().remove(&block);
            }
            return result;
        }
    }

    /// Reads a file that an earlier process has left in `writing/`. After a read error it stays unread, and counts as absent
    /// until a later attempt succeeds. Fails if this process lacks the resources to read it.
    fn load(&self, block: BlockId, generation: GenStamp) -> Result<SlotState, StoreError> {
        let recover = || {
            let writing = self.recover(block, generation, None)?;
            if !self.final_generations(block)?.contains(&writing.generation) {
                return Ok(SlotState::Writing(writing));
            }
            // An interrupted replacement would hide the complete replica.
            self.remove_unusable(block, writing.generation);
            Ok(SlotState::Empty)
        };
        let error = match read_with_retry(recover) {
            Ok(state) => return Ok(state),
            Err(error) => error,
        };
        warn!(%block, %generation, storage = %self.storage, %error, "unfinished replica is unusable");
        match error.disk_error() {
            Some(DiskErrorKind::Resources) => Err(error),
            Some(DiskErrorKind::Full | DiskErrorKind::Device | DiskErrorKind::File) => {
                Ok(SlotState::Unread(generation))
            }
            Some(DiskErrorKind::Other) | None => {
                if error.is_damage() {
                    self.remove_unusable(block, generation);
                }
                Ok(SlotState::Empty)
            }
        }
    }

    /// Removes a file from `writing/` that no writer can resume, and that no deletion would find.
    fn remove_unusable(&self, block: BlockId, generation: GenStamp) {
        if let Err(error) = fs::remove_file(writing_path(&self.root, block, generation)) {
            warn!(%block, %generation, storage = %self.storage, %error, "cannot remove an unusable replica");
        }
    }

    /// Returns the incomplete replicas in a bucket that currently have no writer.
    pub(super) fn abandoned_replicas(&self, bucket: Bucket) -> Vec<(BlockId, GenStamp)> {
        self.select_slots(bucket, |state| match state {
            SlotState::Empty => None,
            SlotState::Unread(generation) => Some(*generation),
            SlotState::Writing(writing) => {
                (writing.file.is_none() && !writing.is_deferred).then_some(writing.generation)
            }
        })
    }

    /// Returns the incomplete replicas in a bucket whose writer is idle at this moment.
    pub(super) fn open_replicas(&self, bucket: Bucket) -> Vec<(BlockId, GenStamp)> {
        self.select_slots(bucket, |state| match state {
            SlotState::Empty | SlotState::Unread(_) => None,
            SlotState::Writing(writing) => writing.file.is_some().then_some(writing.generation),
        })
    }

    /// Returns the blocks of a bucket for which `select` returns a generation. Skips the slots that are in use.
    fn select_slots(
        &self,
        bucket: Bucket,
        select: impl Fn(&SlotState) -> Option<GenStamp>,
    ) -> Vec<(BlockId, GenStamp)> {
        let slots: Vec<(BlockId, Arc<Mutex<BlockSlot>>)> = {
            let blocks = self.blocks.lock();
            let in_bucket = blocks.iter().filter(|(block, _)| Bucket::of(**block) == bucket);
            in_bucket.map(|(block, slot)| (*block, Arc::clone(slot))).collect()
        };
        slots.into_iter().filter_map(|(block, slot)| Some((block, select(&slot.try_lock()?.writing)?))).collect()
    }
}
