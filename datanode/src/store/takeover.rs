//! Ending a replica whose writer is lost, on the word of a leader: in two steps, because all replicas of the block are to
//! end alike.
//!
//! 1. [`Volume::offer`] stops the writer, for good, and finds out how much of the replica can be vouched for. Readers may go
//!    on: nothing of the replica changes.
//! 2. [`Volume::end`] cuts the replica to the length that was agreed on, and completes it under the generation of the
//!    recovery, always as durable as at level close. What is cut off stays until then.
//!
//! Both may be done twice. A crash in between leaves a replica that can be offered again: the fence of the first step is
//! kept in memory only, which is enough, because a writer that slips in after a restart is the one writer of the block. It
//! goes on with the same bytes, and what it has not got here when the second step comes is missed there.

use std::fs::File;

use transfer::{Level, Resume};
use types::{BlockId, BlockOffset, ByteSize, GenStamp};

use super::StoreError;
use super::error::during;
use super::recovery::{read_sync_marks, verified};
use super::volume::Volume;
use super::write::Begin;
use crate::replica::writing_path;
use crate::store::writing::Writing;

/// What a replica holds that may be relied on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Offered {
    /// From the beginning, so much matches the checksums.
    pub(crate) length: ByteSize,
    /// Whether that is all that was ever taken. After a restart nobody knows.
    pub(crate) intact: bool,
    /// The replica was synced, and verifies at least up to its older sync mark.
    pub(crate) reaches_sync_mark: bool,
    /// The sync marks prove that the length includes the last sync.
    pub(crate) has_all_syncs: bool,
}

impl Volume {
    /// Stops whoever writes the block under an older generation, and says what is there.
    pub(crate) fn offer(&self, block: BlockId, recovery: GenStamp) -> Result<Offered, StoreError> {
        self.check_alive()?;
        self.with_block(block, |writing| {
            let newest = self.newest(block, writing.as_ref())?;
            self.check_fence(block, recovery)?;
            if newest > recovery {
                return Err(StoreError::Stale { have: newest });
            }
            self.raise_fence(block, recovery);
            let (file, layout, extent, intact) = match writing {
                Some(writing) if writing.generation == newest => {
                    writing.file = None;
                    let file =
                        File::open(writing_path(&self.root, block, newest)).map_err(during("opening a replica"))?;
                    (file, writing.layout, writing.written, writing.intact)
                }
                Some(_) | None => {
                    let replica = self.open_final(block, newest)?;
                    let layout = replica.layout();
                    (replica.file, layout, replica.extent, true)
                }
            };
            let length = verified(&file, layout, block, 0, extent)?;
            let marks = read_sync_marks(&file)?;
            let reaches_sync_mark = marks.latest.length > 0 && length >= marks.previous.length;
            // Plain marks that end at a chunk boundary may be outdated: a later sync at a boundary does not rewrite them.
            let is_current = marks.digest.is_some() || marks.latest.partial.is_some();
            let has_all_syncs = reaches_sync_mark && is_current && length >= marks.latest.length;
            let intact = intact && length == extent.length;
            Ok(Offered { length: ByteSize::new(length), intact, reaches_sync_mark, has_all_syncs })
        })
    }

    /// Completes the replica with this length under the generation of the recovery.
    pub(crate) fn end(&self, block: BlockId, recovery: GenStamp, length: ByteSize) -> Result<(), StoreError> {
        self.check_alive()?;
        self.with_block(block, |writing| {
            let newest = self.newest(block, writing.as_ref())?;
            self.check_fence(block, recovery)?;
            if newest > recovery {
                return Err(StoreError::Stale { have: newest });
            }
            let is_written = writing.as_ref().is_some_and(|writing| writing.generation == newest);
            if !is_written && newest == recovery {
                return self.ended_before(block, recovery, length);
            }
            if !is_written {
                self.reopen_final(block, newest, writing)?;
            }
            let found = writing.as_mut().expect("it was there, or was reopened");
            let file = self.cut_verified(block, recovery, length, found)?;
            found.level = Level::Close;
            self.finish(&file, block, writing)?;
            self.lift_fence(block, recovery);
            Ok(())
        })
    }

    /// The generation of the newest replica here.
    fn newest(&self, block: BlockId, writing: Option<&Writing>) -> Result<GenStamp, StoreError> {
        let finals = self.finals(block)?;
        let newest = writing.map(|writing| writing.generation).into_iter().chain(finals).max();
        newest.ok_or(StoreError::NoSuchReplica { reason: "no generation of the block exists" })
    }

    /// The same order came before. The process may have ended between the name and its sync.
    fn ended_before(&self, block: BlockId, recovery: GenStamp, length: ByteSize) -> Result<(), StoreError> {
        let available = self.open_final(block, recovery)?.extent.length;
        if available != length.get() {
            return Err(StoreError::Short { available, wanted: length.get() });
        }
        self.sync_final(block, recovery)?;
        self.lift_fence(block, recovery);
        Ok(())
    }

    /// Cuts the replica, once all that stays has been verified again.
    fn cut_verified(
        &self,
        block: BlockId,
        recovery: GenStamp,
        length: ByteSize,
        found: &mut Writing,
    ) -> Result<File, StoreError> {
        let path = writing_path(&self.root, block, found.generation);
        let file = File::open(path).map_err(during("opening a replica"))?;
        let available = verified(&file, found.layout, block, 0, found.written)?;
        if available < length.get() {
            return Err(StoreError::Short { available, wanted: length.get() });
        }
        // Damage behind the cut does not matter, as long as the chunk with the cut is whole.
        let resume = Resume { from_generation: found.generation, offset: BlockOffset::new(length.get()) };
        let begin = Begin {
            block,
            generation: recovery,
            level: Level::Close,
            max_length: found.max_length,
            resume: Some(resume),
        };
        if found.generation < recovery || found.written.length != length.get() {
            self.cut(&begin, length.get(), found)?;
        }
        match found.file.take() {
            Some(file) => Ok(file),
            None => File::options()
                .read(true)
                .write(true)
                .open(writing_path(&self.root, block, recovery))
                .map_err(during("opening a replica")),
        }
    }
}
