//! Zeros ahead of a replica that is synced often. See `docs/formats/replica.md`.
//!
//! Syncing a file that has grown also syncs its metadata. In space that was written before, a sync writes only data.
//!
//! 1. Sync marks with a digest are durable before the first zero is written, and the replica keeps such marks from then on.
//!    They define its length, which the size of the file does not.
//! 2. The marks cover every packet before it is acknowledged, synced or not.
//! 3. A complete replica has no zeros behind its data.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::atomic::Ordering;

use types::checksum::CHUNK;

use super::StoreError;
use super::error::is_full;
use super::volume::Volume;
use super::writing::{IncompleteReplica, ZerosAhead};
use crate::replica::SyncMarks;

/// The zeros that are written at a time, in bytes.
const AHEAD: u64 = 1 << 20;
/// The maximum size of a small sync. Above it, writing the space twice costs more than syncing the metadata.
const SMALL_SYNC: u64 = 64 << 10;
/// The number of small syncs after which a replica gets marks with a digest.
pub(super) const SYNCS_BEFORE_DIGEST: u32 = 7;

/// The size of one write, which also bounds the folios that later syncs make dirty.
static ZEROS: [u8; 64 << 10] = [0; 64 << 10];

impl Volume {
    /// Enables zeros ahead of replicas. Programs below cluster level 3 would count them as part of the replica.
    pub(crate) fn allow_zeros_ahead(&self) {
        self.zeros_allowed.store(true, Ordering::Relaxed);
    }

    /// Makes all that was written durable, with one sync of the file.
    pub(super) fn sync_written(&self, file: &File, writing: &mut IncompleteReplica) -> Result<(), StoreError> {
        let is_small = writing.written.length - writing.synced.length <= SMALL_SYNC;
        if is_small {
            self.extend_zeros(file, writing)?;
        }
        self.write_sync_marks(file, writing.marks())?;
        self.sync_writing(file, writing.name_synced)?;
        writing.name_synced = true;
        writing.synced = writing.written;
        match &mut writing.zeros {
            ZerosAhead::Off { small_syncs } => {
                *small_syncs = small_syncs.saturating_add(is_small.into());
                if *small_syncs >= SYNCS_BEFORE_DIGEST && self.zeros_allowed.load(Ordering::Relaxed) {
                    writing.zeros = ZerosAhead::on(None);
                }
            }
            ZerosAhead::On { end, .. } => writing.zeros = ZerosAhead::on(Some(end.unwrap_or(0))),
        }
        Ok(())
    }

    /// Records bytes that were stored without a sync, so that they survive the end of the process (invariant 2).
    pub(super) fn mark_unsynced(&self, file: &File, writing: &IncompleteReplica) -> Result<(), StoreError> {
        match writing.marks() {
            marks @ SyncMarks { digest: Some(_), .. } => self.write_sync_marks(file, marks),
            SyncMarks { digest: None, .. } => Ok(()),
        }
    }

    /// Truncates the file to the end of the data (invariant 3).
    pub(super) fn remove_zeros(&self, file: &File, writing: &IncompleteReplica) -> Result<(), StoreError> {
        if !writing.zeros.is_on() {
            return Ok(());
        }
        file.set_len(writing.layout.data(writing.written.length))
            .map_err(|error| self.write_failed("truncating a replica", error))
    }

    /// Writes more zeros if the data has reached their end. Skips the preallocation if the volume is nearly full.
    fn extend_zeros(&self, file: &File, writing: &mut IncompleteReplica) -> Result<(), StoreError> {
        let length = writing.written.length;
        let ZerosAhead::On { end: Some(end), .. } = &mut writing.zeros else { return Ok(()) };
        if length < *end || self.check_space(true).is_err() {
            return Ok(());
        }
        *end = (length - length % CHUNK as u64 + AHEAD).min(writing.max_length.get());
        let mut position = writing.layout.data(length);
        let end_position = writing.layout.data(*end);
        while position < end_position {
            let size = (ZEROS.len() as u64 - position % ZEROS.len() as u64).min(end_position - position);
            match file.write_all_at(&ZEROS[..size as usize], position) {
                Ok(()) => position += size,
                // `end` stays, so the next attempt is a mebibyte later.
                Err(error) if is_full(&error) => return self.remove_zeros(file, writing),
                Err(error) => return Err(self.write_failed("writing zeros ahead of a replica", error)),
            }
        }
        Ok(())
    }
}
