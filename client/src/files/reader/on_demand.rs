//! Reads local replicas in order on the caller's task, and leaves the read-ahead to the kernel.
//!
//! Concurrent parts look like random reads to the kernel, and their bytes leave the CPU cache while they wait.

use std::ops::Range;

use bytes::Bytes;

use super::attempt::ReadRange;
use super::blocks::ReaderFileState;
use super::local::LocalBlockRead;
use super::map::MapPiece;
use crate::blocks::local::LocalError;
use crate::model::error::Fault;
use crate::model::wire::{LocatedExtent, ReplicaSource};

/// The length from which the kernel's read-ahead is effective. A series of shorter extents is read concurrently.
const MIN_SEQUENTIAL_BYTES: u64 = 4 << 20;

/// A sequential read of consecutive local extents.
#[derive(Debug, Default)]
pub(super) struct OnDemandRead {
    current: Option<LocalBlockRead>,
}

impl OnDemandRead {
    /// Returns up to `max_length` verified bytes of `rest`, which begins where the last result ended.
    ///
    /// Returns `None` if the caller must read `rest` in parts, which also handle and report failed replicas.
    pub(super) async fn next(
        &mut self,
        file: &ReaderFileState,
        rest: Range<u64>,
        max_length: usize,
    ) -> Result<Option<Bytes>, Fault> {
        match &self.current {
            None => self.current = open(file, rest, 0).await?,
            Some(read) if read.is_done() => self.current = open(file, rest, MIN_SEQUENTIAL_BYTES).await?,
            // Cached reads never wait, and would keep other tasks from this thread.
            Some(_) => tokio::task::yield_now().await,
        }
        let Some(read) = &mut self.current else { return Ok(None) };
        let result = read.next(&file.client, max_length).await;
        Ok(result.inspect_err(|error| record_failure(file, &read.block, &read.replica, error)).ok())
    }
}

/// Keeps the parts from waiting for the same failure. Damage is left for them to find, because they report it.
fn record_failure(file: &ReaderFileState, extent: &LocatedExtent, replica: &ReplicaSource, error: &LocalError) {
    if !matches!(error, LocalError::Corrupt(_) | LocalError::Short { .. }) {
        file.local_replicas.avoid(&file.client, extent.block, replica, error);
    }
}

/// Starts reading the first extent of `range`, if it is local and has at least `min_length` bytes of the range.
async fn open(file: &ReaderFileState, range: Range<u64>, min_length: u64) -> Result<Option<LocalBlockRead>, Fault> {
    let MapPiece::Block(extent) = file.locate(range.start).await? else { return Ok(None) };
    let offset = extent.block_offset + (range.start - extent.offset);
    let length = range.end.min(extent.offset + extent.length) - range.start;
    if extent.writing || length < min_length {
        return Ok(None);
    }
    let Some(replica) = file.local_replicas.choose(&file.client, extent.block, &extent.replicas).cloned() else {
        return Ok(None);
    };
    let opened = file.local_replicas.open(&file.client, &extent, &replica).await;
    let Ok(replica_file) = opened.inspect_err(|error| record_failure(file, &extent, &replica, error)) else {
        return Ok(None);
    };
    if length >= MIN_SEQUENTIAL_BYTES {
        replica_file.advise_sequential();
    }
    Ok(Some(LocalBlockRead::new(replica_file, extent, replica, ReadRange { offset, length })))
}
