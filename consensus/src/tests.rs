//! Test doubles for the log store and the snapshot provider, and sample requests.

use std::time::Duration;

use namespace::command::{OpenSession, Request};
use nonpoison::Mutex;
use protobuf::Message as _;
use raft::eraftpb::Entry;
use types::Timestamp;

use crate::{LogAppend, LogContents, LogError, LogStore, Manifest, Snapshots};

#[derive(Debug)]
pub(crate) struct NoSnapshots;

impl Snapshots for NoSnapshots {
    fn get_or_order(&self, _: u64) -> Option<Manifest> {
        None
    }

    fn hold(&self, _: u64) -> Option<u64> {
        None
    }

    fn idle(&self) -> Option<Duration> {
        None
    }
}

/// A log with preset entries from index 1 on. It ignores appends and truncations.
#[derive(Debug, Default)]
pub(crate) struct FixedLog(pub(crate) Mutex<Vec<Entry>>);

impl LogStore for FixedLog {
    fn contents(&self) -> Result<LogContents, LogError> {
        Ok(LogContents::default())
    }

    fn entries(&self, low: u64, high: u64, budget: u64) -> Result<Vec<Entry>, LogError> {
        let mut remaining_bytes = budget;
        let log = self.0.lock();
        let range = log[low as usize - 1..high as usize - 1].iter().enumerate();
        let entries = range.take_while(|(index, entry)| {
            let size = u64::from(entry.compute_size());
            let fits = *index == 0 || size <= remaining_bytes;
            remaining_bytes = remaining_bytes.saturating_sub(size);
            fits
        });
        Ok(entries.map(|(_, entry)| entry.clone()).collect())
    }

    fn append(&self, _: &LogAppend) -> Result<u64, LogError> {
        Ok(0)
    }

    fn truncate(&self, _: u64, _: u64) -> Result<(), LogError> {
        Ok(())
    }

    fn erase_discarded(&self) -> Result<(), LogError> {
        Ok(())
    }

    fn reset(&self, _: u64, _: u64) -> Result<(), LogError> {
        self.0.lock().clear();
        Ok(())
    }
}

/// Returns a request with `payload` bytes of text.
pub(crate) fn request(payload: usize) -> Request {
    Request {
        time: Timestamp::from_nanos(1),
        origin: None,
        command: OpenSession { client: "x".repeat(payload), owner: None }.into(),
        principal: None,
        relay: None,
        encryption: None,
        precondition: None,
    }
}
