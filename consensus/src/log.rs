//! The interface to the persistent log.

use raft::eraftpb::{Entry, HardState};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LogError {
    #[error("the log cannot {action}: {reason}")]
    Engine { action: &'static str, reason: String },
    #[error("the log is damaged: {0}")]
    Damaged(String),
}

/// The hard state and the index range of a log when it is opened.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct LogContents {
    pub hard_state: HardState,
    /// The index and the term of the last truncated entry, or zeros if there is none.
    pub truncated: (u64, u64),
    /// The index of the last entry, or the truncated index if the log is empty.
    pub last: u64,
}

/// The entries and the hard state of one log write.
#[derive(Debug, Default)]
pub struct LogAppend {
    /// Contiguous entries, which replace the log from their first index on.
    pub entries: Vec<Entry>,
    pub hard_state: Option<HardState>,
}

/// A log on stable storage. One thread writes; reads come from others.
pub trait LogStore: Send + Sync + 'static {
    fn contents(&self) -> Result<LogContents, LogError>;

    /// Reads the entries in `low..high` while their total size is within `budget` bytes, but always at least one.
    fn entries(&self, low: u64, high: u64, budget: u64) -> Result<Vec<Entry>, LogError>;

    /// Appends durably and returns the number of bytes written. After an error the state of the log is unknown, and the
    /// caller must not write again.
    fn append(&self, append: &LogAppend) -> Result<u64, LogError>;

    /// Discards the entries up to and including `index`, whose term is `term`.
    fn truncate(&self, index: u64, term: u64) -> Result<(), LogError>;

    /// Removes the bytes of all discarded entries from the storage, which may otherwise keep them indefinitely.
    fn erase_discarded(&self) -> Result<(), LogError>;

    /// Durably discards all entries, so that the log continues after `index` with `term`. The vote is kept unless
    /// `term` is later. The operation is idempotent.
    fn reset(&self, index: u64, term: u64) -> Result<(), LogError>;
}
