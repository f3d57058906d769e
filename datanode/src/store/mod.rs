//! The replicas on one volume. Everything here blocks, and runs on the threads of the volume's disk.
//!
//! Invariants, cited by tests:
//! 1. There is one writer of a block on a volume: the one whose generation is the highest seen. An older one is refused
//!    from the moment that a newer one has begun.
//! 2. What was acknowledged stays, byte for byte, whatever generation goes on with it.
//! 3. A file below `final/` is complete: everything in it was written before it got there, and synced before that unless
//!    it was written at level memory.
//! 4. A failed sync fails the volume; it is never tried again, because the kernel may have dropped what it could not
//!    write and would then report success.

mod append;
mod containers;
mod deleted;
mod descriptions;
mod directories;
mod durability;
mod error;
mod inventory;
mod journal;
mod read;
mod recovery;
mod scrub;
mod scrubbing;
mod takeover;
mod verify;
mod volume;
mod write;
mod write_check;
mod writing;
mod zeros_ahead;

pub(crate) use error::StoreError;
pub(crate) use inventory::Counted;
pub(crate) use read::Readable;
pub(crate) use scrub::{Record as ScrubRecord, UnderWay};
pub(crate) use scrubbing::Pass;
pub(crate) use takeover::Offered;
pub(crate) use verify::Verifying;
pub(crate) use volume::{Report, Volume};
pub(crate) use write::Begin;
pub(crate) use writing::Acked;

#[cfg(test)]
mod tests;

/// Returns the path and the report of a volume with a capacity of 1,000 bytes.
#[cfg(test)]
pub(crate) fn sample_report(free: u64, failed: bool) -> (String, Report) {
    let report = Report {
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
