//! The scrub state of a volume, which the scrubber shares with scrub requests and heartbeat reports.

use std::collections::VecDeque;
use std::fs;
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use nonpoison::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tracing::warn;
use types::{BlockId, GenStamp, StorageId, Timestamp};

use super::scrub::ScrubRecord;
use crate::identity::{self, SCRUB_FILE};

/// The capacity of the queue of suspect replicas. Further suspects wait for the regular round.
pub(super) const MAX_SUSPECTS: usize = 1024;

#[derive(Debug)]
pub(super) struct ScrubState {
    pub(super) record: Mutex<ScrubRecord>,
    pub(super) suspects: Mutex<VecDeque<(BlockId, GenStamp)>>,
    /// Notified when there is a new suspect or a requested pass.
    pub(super) wakeup: Notify,
}

/// The scrub progress of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct VolumeScrubProgress {
    /// The time since the least recently verified byte was verified, or else since formatting. Zero for an empty
    /// volume.
    pub(crate) oldest_unverified: Duration,
    pub(crate) requested: Option<ScrubPassProgress>,
}

/// The progress of a requested pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct ScrubPassProgress {
    pub(crate) pass: u64,
    /// The number of bytes verified, out of `bytes`.
    pub(crate) checked: u64,
    pub(crate) bytes: u64,
    pub(crate) bad: u64,
    pub(crate) ended: bool,
}

/// Loads the scrub record of a volume. Returns a new one if it is missing or unreadable.
pub(super) fn load_record(root: &Path, storage: StorageId) -> ScrubRecord {
    let new_record = || {
        let formatted_at = identity::formatted_at(root).map_or(Timestamp::EPOCH, timestamp);
        ScrubRecord::new(storage, formatted_at)
    };
    match fs::read(root.join(SCRUB_FILE)) {
        Ok(bytes) => ScrubRecord::decode(&bytes, storage).unwrap_or_else(|error| {
            warn!(%storage, %error, "scrub progress unknown; starting from the beginning");
            new_record()
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => new_record(),
        Err(error) => {
            warn!(%storage, %error, "cannot read scrub progress; starting from the beginning");
            new_record()
        }
    }
}

pub(super) fn timestamp(time: SystemTime) -> Timestamp {
    let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp::from_nanos(u64::try_from(since_epoch.as_nanos()).unwrap_or(u64::MAX))
}

impl ScrubState {
    pub(super) fn new(record: ScrubRecord) -> Self {
        Self { record: Mutex::new(record), suspects: Mutex::default(), wakeup: Notify::new() }
    }

    pub(super) fn record(&self) -> MutexGuard<'_, ScrubRecord> {
        self.record.lock()
    }

    pub(super) fn suspects(&self) -> MutexGuard<'_, VecDeque<(BlockId, GenStamp)>> {
        self.suspects.lock()
    }
}
