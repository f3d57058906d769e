//! The replicas on one volume. Everything but `page_cache` blocks, and runs on the threads of the volume's disk.
//!
//! Invariants, cited by tests:
//! 1. There is one writer of a block on a volume: the one whose generation is the highest seen. An older one is refused
//!    from the moment that a newer one has begun.
//! 2. Acknowledged bytes are preserved exactly, whichever generation resumes the block.
//! 3. A file below `final/` is complete: it was fully written before it was moved there, and also synced unless its
//!    level was memory.
//! 4. A failed sync fails the volume. It is never retried, because the kernel may have dropped the pages that it could
//!    not write, and would then report success.
//! 5. A read error deletes nothing, and a complete replica is replaced only by another complete one.

mod append;
mod containers;
mod counting;
mod deleted;
mod descriptions;
mod directories;
mod durability;
mod error;
mod inventory;
mod journal;
mod page_cache;
mod prefix;
mod read;
mod read_mode;
mod records;
mod recovery;
mod replacement;
mod scrub;
mod scrub_passes;
mod scrubbing;
mod slots;
mod takeover;
mod test_writes;
mod verify;
mod volume;
mod write;
mod write_check;
mod writing;
mod zeros_ahead;

pub(crate) use error::StoreError;
pub(crate) use inventory::BucketCount;
pub(crate) use read::ReadableReplica;
pub(crate) use read_mode::ReadMode;
pub(crate) use scrub::{ScrubCursor, ScrubRecord};
pub(crate) use scrubbing::ScrubPassProgress;
pub(crate) use takeover::TakeoverOffer;
pub(crate) use verify::ReplicaVerifier;
pub(crate) use volume::{Volume, VolumeReport};
pub(crate) use write::BeginWrite;
pub(crate) use writing::AckedExtent;

#[cfg(test)]
mod tests;

/// Returns the path and the report of a volume with a capacity of 1,000 bytes.
#[cfg(test)]
pub(crate) fn sample_report(free: u64, failed: bool) -> (String, VolumeReport) {
    let report = VolumeReport {
        storage: types::StorageId::from_bytes([1; 16]),
        capacity: 1000,
        used: 10,
        free,
        work_reserve: 0,
        replicas: 1,
        failed,
        obstacle: None,
        stalled: false,
        scrub: Default::default(),
    };
    ("/d".to_owned(), report)
}
