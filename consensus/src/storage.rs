//! The log as Raft reads it: the newest entries from memory, older ones from the log store.
//!
//! 1. An entry is visible as soon as it is submitted to the log thread, before it is durable. Raft requires this of
//!    every ready that has been advanced.
//! 2. Entries that replace others truncate first, here as in the log store.
//! 3. An entry leaves memory only when it is durable; beyond that, memory is bounded by [`CACHE_BYTES`].

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use protobuf::Message as _;
use raft::eraftpb::{Entry, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, StorageError};

use crate::group::Group;
use crate::log::LogStore;
use crate::log_size::LogSizeEstimate;
use crate::manifest::Manifest;

/// The size up to which durable entries are cached for slightly lagging followers, in bytes.
const CACHE_BYTES: u64 = 32 << 20;

/// Provides snapshots of this member's state to other members.
pub trait Snapshots: std::fmt::Debug + Send + Sync {
    /// Returns a snapshot at `min_index` or later. If there is none, requests one and returns `None`.
    fn get_or_order(&self, min_index: u64) -> Option<Manifest>;

    /// Returns the index after which the log must be retained for a snapshot, if any. `truncated` is the current
    /// truncation index.
    fn hold(&self, truncated: u64) -> Option<u64>;

    /// Returns the time since the snapshot was last used, or `None` if there is none.
    fn idle(&self) -> Option<Duration>;
}

pub(crate) struct Storage {
    log: Arc<dyn LogStore>,
    hard_state: HardState,
    group: Group,
    truncated: (u64, u64),
    last: u64,
    /// The newest entries, contiguous up to `last`. May be empty.
    cache: VecDeque<Entry>,
    cached_bytes: u64,
    size_estimate: LogSizeEstimate,
    snapshots: Arc<dyn Snapshots>,
}

impl Storage {
    pub(crate) fn new(
        log: Arc<dyn LogStore>,
        hard_state: HardState,
        group: Group,
        truncated: (u64, u64),
        last: u64,
        snapshots: Arc<dyn Snapshots>,
    ) -> Self {
        let cache = VecDeque::new();
        let size_estimate = LogSizeEstimate::default();
        Self { log, hard_state, group, truncated, last, cache, cached_bytes: 0, size_estimate, snapshots }
    }

    /// Caches entries that are about to be written to the log (invariants 1 and 2).
    pub(crate) fn append_unstable(&mut self, entries: &[Entry]) {
        let Some(first) = entries.first() else { return };
        assert!(
            first.index > self.truncated.0 && first.index <= self.last + 1,
            "new entries must be contiguous with the log"
        );
        while self.cache.back().is_some_and(|entry| entry.index >= first.index) {
            let entry = self.cache.pop_back().expect("the cache is not empty");
            self.cached_bytes -= entry_size(&entry);
        }
        assert!(self.cache.back().is_none_or(|entry| entry.index + 1 == first.index), "the cache has no holes");
        for entry in entries {
            self.size_estimate.add(entry.index, entry_size(entry));
            self.cached_bytes += entry_size(entry);
            self.cache.push_back(entry.clone());
        }
        self.last = entries.last().expect("there is at least one entry").index;
    }

    /// Evicts entries up to `durable_index` while the cache exceeds its size (invariant 3).
    pub(crate) fn shrink(&mut self, durable_index: u64) {
        while self.cached_bytes > CACHE_BYTES && self.cache.front().is_some_and(|entry| entry.index <= durable_index) {
            let entry = self.cache.pop_front().expect("the cache is not empty");
            self.cached_bytes -= entry_size(&entry);
        }
    }

    /// Hides the entries up to and including `index` from Raft, and returns the term at `index`. The log store discards
    /// them later.
    pub(crate) fn truncate(&mut self, index: u64) -> raft::Result<u64> {
        let term = raft::Storage::term(self, index)?;
        self.truncated = (index, term);
        self.size_estimate.truncate(index);
        while self.cache.front().is_some_and(|entry| entry.index <= index) {
            let entry = self.cache.pop_front().expect("the cache is not empty");
            self.cached_bytes -= entry_size(&entry);
        }
        Ok(term)
    }

    /// Restarts the log after `index`, once a snapshot has been installed.
    pub(crate) fn reset(&mut self, index: u64, term: u64, group: Group) {
        (self.truncated, self.last, self.group) = ((index, term), index, group);
        self.cache.clear();
        self.cached_bytes = 0;
        self.size_estimate = LogSizeEstimate::default();
    }

    /// Returns the group as of the last entry that was output to be applied.
    pub(crate) fn group(&self) -> &Group {
        &self.group
    }

    pub(crate) fn set_group(&mut self, group: Group) {
        self.group = group;
    }

    pub(crate) fn size_estimate(&self) -> &LogSizeEstimate {
        &self.size_estimate
    }

    pub(crate) fn snapshots(&self) -> &dyn Snapshots {
        &*self.snapshots
    }

    /// Returns the index after which the log must be retained for a snapshot, if any.
    pub(crate) fn retention_index(&self) -> Option<u64> {
        self.snapshots.hold(self.truncated.0)
    }

    pub(crate) fn truncated(&self) -> u64 {
        self.truncated.0
    }

    /// Returns the index from which all entries are in memory.
    pub(crate) fn first_cached(&self) -> u64 {
        self.cache.front().map_or(self.last + 1, |entry| entry.index)
    }

    fn cached_entry(&self, index: u64) -> Option<&Entry> {
        let first = self.cache.front()?.index;
        self.cache.get(usize::try_from(index.checked_sub(first)?).ok()?)
    }
}

fn entry_size(entry: &Entry) -> u64 {
    u64::from(entry.compute_size())
}

fn storage_error(error: impl std::error::Error + Send + Sync + 'static) -> raft::Error {
    raft::Error::Store(StorageError::Other(Box::new(error)))
}

impl raft::Storage for Storage {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state.clone(), self.group.conf_state()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.truncated.0 {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        if high > self.last + 1 {
            return Err(raft::Error::Store(StorageError::Unavailable));
        }
        let mut budget = max_size.into().unwrap_or(u64::MAX);
        let first_cached = self.first_cached();
        let mut entries = Vec::new();
        if low < first_cached {
            let end = high.min(first_cached);
            entries = self.log.entries(low, end, budget).map_err(storage_error)?;
            if (entries.len() as u64) < end - low {
                return Ok(entries);
            }
            budget = budget.saturating_sub(entries.iter().map(entry_size).sum());
        }
        for index in low.max(first_cached)..high {
            let entry = self.cached_entry(index).expect("the cache reaches the end of the log without holes");
            let size = entry_size(entry);
            // Return the first entry regardless of its size, or a follower would never get it.
            if size > budget && !entries.is_empty() {
                break;
            }
            budget = budget.saturating_sub(size);
            entries.push(entry.clone());
        }
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index == self.truncated.0 {
            return Ok(self.truncated.1);
        }
        if index < self.truncated.0 {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        if index > self.last {
            return Err(raft::Error::Store(StorageError::Unavailable));
        }
        if let Some(entry) = self.cached_entry(index) {
            return Ok(entry.term);
        }
        let entries = self.log.entries(index, index + 1, u64::MAX).map_err(storage_error)?;
        entries.first().map(|entry| entry.term).ok_or(raft::Error::Store(StorageError::Unavailable))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.truncated.0 + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last)
    }

    /// Returns the manifest of a checkpoint from which the log continues. If there is none, one is requested and Raft
    /// retries.
    fn snapshot(&self, request_index: u64, _: u64) -> raft::Result<Snapshot> {
        // A member refuses a snapshot of a group that it did not belong to yet.
        let min_index = request_index.max(self.truncated.0).max(self.group.changed);
        let Some(manifest) = self.snapshots.get_or_order(min_index) else {
            return Err(raft::Error::Store(StorageError::SnapshotTemporarilyUnavailable));
        };
        let mut snapshot = Snapshot { data: manifest.encode().into(), ..Snapshot::default() };
        let metadata = snapshot.mut_metadata();
        (metadata.index, metadata.term) = manifest.at();
        metadata.set_conf_state(manifest.group.conf_state());
        Ok(snapshot)
    }
}

#[cfg(test)]
mod tests {
    use raft::Storage as _;

    use super::*;
    use crate::tests::{FixedLog, NoSnapshots};

    fn entry(index: u64, term: u64) -> Entry {
        Entry { index, term, data: vec![7; 100].into(), ..Entry::default() }
    }

    fn indexes(entries: &[Entry]) -> Vec<(u64, u64)> {
        entries.iter().map(|entry| (entry.index, entry.term)).collect()
    }

    fn read(storage: &Storage, low: u64, high: u64, budget: u64) -> Vec<(u64, u64)> {
        indexes(&storage.entries(low, high, budget, GetEntriesContext::empty(false)).expect("the entries exist"))
    }

    /// Checks invariants 1 and 2.
    #[test]
    fn new_entries_are_visible_at_once_and_replace_old_ones() {
        let log = Arc::new(FixedLog::default());
        *log.0.lock() = vec![entry(1, 1), entry(2, 1)];
        let mut storage = Storage::new(log, HardState::default(), Group::of(&[1]), (0, 0), 2, Arc::new(NoSnapshots));
        storage.append_unstable(&[entry(3, 1), entry(4, 1)]);
        assert_eq!(read(&storage, 1, 5, u64::MAX), [(1, 1), (2, 1), (3, 1), (4, 1)]);
        storage.append_unstable(&[entry(2, 2), entry(3, 2)]);
        assert_eq!(read(&storage, 1, 4, u64::MAX), [(1, 1), (2, 2), (3, 2)]);
        assert_eq!((storage.last_index(), storage.term(3)), (Ok(3), Ok(2)));
        assert!(storage.entries(1, 5, None, GetEntriesContext::empty(false)).is_err());
        assert_eq!(read(&storage, 1, 4, 1), [(1, 1)]);
        assert_eq!(read(&storage, 2, 4, 1), [(2, 2)]);
    }

    #[test]
    fn truncation_keeps_term_of_last_removed_entry() {
        let mut storage = Storage::new(
            Arc::new(FixedLog::default()),
            HardState::default(),
            Group::of(&[1]),
            (0, 0),
            0,
            Arc::new(NoSnapshots),
        );
        storage.append_unstable(&[entry(1, 1), entry(2, 4), entry(3, 4)]);
        assert_eq!(storage.truncate(2), Ok(4));
        assert_eq!((storage.first_index(), storage.term(2), storage.term(3)), (Ok(3), Ok(4), Ok(4)));
        assert_eq!(storage.term(1), Err(raft::Error::Store(StorageError::Compacted)));
        assert_eq!(read(&storage, 3, 4, u64::MAX), [(3, 4)]);
    }

    /// Checks invariant 3.
    #[test]
    fn only_durable_entries_leave_memory() {
        let mut storage = Storage::new(
            Arc::new(FixedLog::default()),
            HardState::default(),
            Group::of(&[1]),
            (0, 0),
            0,
            Arc::new(NoSnapshots),
        );
        let large_entry = |index| Entry { data: vec![0; (CACHE_BYTES / 2) as usize].into(), ..entry(index, 1) };
        storage.append_unstable(&[large_entry(1), large_entry(2), large_entry(3)]);
        storage.shrink(0);
        assert_eq!(storage.cache.len(), 3);
        storage.shrink(1);
        assert_eq!(storage.cache.front().map(|entry| entry.index), Some(2));
    }
}
