//! What the scrubber of a volume is at, for itself, for whoever has a wish, and for reports.

mod operations;

use std::collections::VecDeque;
use std::fs;
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use nonpoison::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tracing::warn;
use types::{BlockId, GenStamp, StorageId, Timestamp};

use super::scrub::Record;
use crate::identity::{self, SCRUB_FILE};

/// Replicas whose turn comes first. More are reached in their order.
const SUSPECTS: usize = 1024;

#[derive(Debug)]
pub(super) struct Scrubbing {
    record: Mutex<Record>,
    suspects: Mutex<VecDeque<(BlockId, GenStamp)>>,
    /// Told when there is something to do at once.
    wishes: Notify,
}

/// How far the bytes of a volume are checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Progress {
    /// Since the byte was checked, or the volume formatted, that has waited longest. Zero for an empty volume.
    pub(crate) oldest_unverified: Duration,
    pub(crate) asked: Option<Pass>,
}

/// A pass that somebody asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Pass {
    pub(crate) pass: u64,
    pub(crate) checked: u64,
    pub(crate) bytes: u64,
    pub(crate) bad: u64,
    pub(crate) ended: bool,
}

/// What was kept of a volume's record; a new one if there is none that can be read.
pub(super) fn recorded(root: &Path, storage: StorageId) -> Record {
    let fresh = || {
        let formatted = identity::formatted_at(root).map_or(Timestamp::EPOCH, timestamp);
        Record::new(storage, formatted)
    };
    match fs::read(root.join(SCRUB_FILE)) {
        Ok(bytes) => Record::decode(&bytes, storage).unwrap_or_else(|error| {
            warn!(%storage, %error, "scrub progress unknown; starting from the beginning");
            fresh()
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => fresh(),
        Err(error) => {
            warn!(%storage, %error, "cannot read scrub progress; starting from the beginning");
            fresh()
        }
    }
}

fn timestamp(time: SystemTime) -> Timestamp {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp::from_nanos(u64::try_from(since.as_nanos()).unwrap_or(u64::MAX))
}

impl Scrubbing {
    pub(super) fn new(record: Record) -> Self {
        Self { record: Mutex::new(record), suspects: Mutex::default(), wishes: Notify::new() }
    }

    fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock()
    }

    fn suspects(&self) -> MutexGuard<'_, VecDeque<(BlockId, GenStamp)>> {
        self.suspects.lock()
    }
}
