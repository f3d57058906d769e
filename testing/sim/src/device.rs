//! The simulated log disk of a member. A crash keeps an arbitrary prefix of the unsynced writes.

use consensus::{LogAppend, LogContents, LogError, LogStore};
use nonpoison::{Mutex, MutexGuard};
use raft::eraftpb::{Entry, HardState};

use crate::seeded_rng::SeededRng;

/// One atomic write to the log.
#[derive(Debug, Clone)]
pub(crate) enum LogDeviceRecord {
    Append { entries: Vec<Entry>, hard_state: Option<HardState> },
    Truncate { index: u64, term: u64 },
    Reset { index: u64, term: u64 },
}

/// The state of the log that results from the synced records.
#[derive(Debug, Default)]
pub(crate) struct LogImage {
    hard_state: HardState,
    truncated: (u64, u64),
    /// The contiguous entries after `truncated`.
    entries: Vec<Entry>,
}

impl LogImage {
    fn last(&self) -> u64 {
        self.truncated.0 + self.entries.len() as u64
    }

    fn entry(&self, index: u64) -> Option<&Entry> {
        self.entries.get(usize::try_from(index.checked_sub(self.truncated.0 + 1)?).ok()?)
    }

    /// Returns whether the log is durable up to the entry with this index and term.
    pub(crate) fn holds(&self, index: u64, term: u64) -> bool {
        index <= self.truncated.0 || self.entry(index).is_some_and(|entry| entry.term == term)
    }

    fn apply(&mut self, record: LogDeviceRecord) {
        match record {
            LogDeviceRecord::Append { entries, hard_state } => {
                if let Some(first) = entries.first() {
                    assert!(
                        first.index > self.truncated.0 && first.index <= self.last() + 1,
                        "the append leaves a gap in the log"
                    );
                    self.entries.truncate((first.index - self.truncated.0 - 1) as usize);
                    self.entries.extend(entries);
                }
                if let Some(hard_state) = hard_state {
                    assert!(hard_state.term >= self.hard_state.term, "the term decreased");
                    self.hard_state = hard_state;
                }
            }
            LogDeviceRecord::Truncate { index, term } => {
                assert!(self.holds(index, term) && index <= self.last(), "truncation index {index} is not in the log");
                let count = index.saturating_sub(self.truncated.0) as usize;
                self.entries.drain(..count);
                if count > 0 {
                    self.truncated = (index, term);
                }
            }
            LogDeviceRecord::Reset { index, term } => {
                self.entries.clear();
                self.truncated = (index, term);
                if self.hard_state.term < term {
                    (self.hard_state.term, self.hard_state.vote) = (term, 0);
                }
                self.hard_state.commit = self.hard_state.commit.max(index);
            }
        }
    }
}

#[derive(Debug, Default)]
struct LogDeviceState {
    durable_log: LogImage,
    unsynced_records: Vec<LogDeviceRecord>,
}

#[derive(Debug, Default)]
pub(crate) struct LogDevice(Mutex<LogDeviceState>);

impl LogDevice {
    fn state(&self) -> MutexGuard<'_, LogDeviceState> {
        self.0.lock()
    }

    pub(crate) fn write(&self, record: LogDeviceRecord) {
        self.state().unsynced_records.push(record);
    }

    pub(crate) fn sync(&self) {
        let mut state = self.state();
        for record in std::mem::take(&mut state.unsynced_records) {
            state.durable_log.apply(record);
        }
    }

    /// Simulates a power cut, which keeps a random prefix of the unsynced records. A real log discards the torn record
    /// after it when it is opened.
    pub(crate) fn crash(&self, rng: &mut SeededRng) {
        let mut state = self.state();
        let unsynced_records = std::mem::take(&mut state.unsynced_records);
        let surviving_count = rng.below(unsynced_records.len() as u64 + 1) as usize;
        for record in unsynced_records.into_iter().take(surviving_count) {
            state.durable_log.apply(record);
        }
    }

    /// Returns the term of the durable entry at `index`, if it is known.
    pub(crate) fn term(&self, index: u64) -> Option<u64> {
        let durable_log = &self.state().durable_log;
        if index == durable_log.truncated.0 {
            Some(durable_log.truncated.1)
        } else {
            durable_log.entry(index).map(|entry| entry.term)
        }
    }

    pub(crate) fn holds(&self, index: u64, term: u64) -> bool {
        self.state().durable_log.holds(index, term)
    }
}

impl LogStore for LogDevice {
    fn contents(&self) -> Result<LogContents, LogError> {
        let durable_log = &self.state().durable_log;
        Ok(LogContents {
            hard_state: durable_log.hard_state.clone(),
            truncated: durable_log.truncated,
            last: durable_log.last(),
        })
    }

    /// Reads durable entries only. The core must serve the others from its cache.
    fn entries(&self, low: u64, high: u64, budget: u64) -> Result<Vec<Entry>, LogError> {
        let durable_log = &self.state().durable_log;
        let mut remaining_bytes = budget;
        let mut entries = Vec::new();
        for index in low..high {
            let entry =
                durable_log.entry(index).ok_or_else(|| LogError::Damaged(format!("entry {index} is missing")))?;
            let size = entry.data.len() as u64;
            if size > remaining_bytes && !entries.is_empty() {
                break;
            }
            remaining_bytes = remaining_bytes.saturating_sub(size);
            entries.push(entry.clone());
        }
        Ok(entries)
    }

    fn append(&self, append: &LogAppend) -> Result<u64, LogError> {
        self.write(LogDeviceRecord::Append { entries: append.entries.clone(), hard_state: append.hard_state.clone() });
        self.sync();
        Ok(0)
    }

    fn truncate(&self, index: u64, term: u64) -> Result<(), LogError> {
        self.write(LogDeviceRecord::Truncate { index, term });
        self.sync();
        Ok(())
    }

    fn erase_discarded(&self) -> Result<(), LogError> {
        Ok(())
    }

    fn reset(&self, index: u64, term: u64) -> Result<(), LogError> {
        self.write(LogDeviceRecord::Reset { index, term });
        self.sync();
        Ok(())
    }
}
