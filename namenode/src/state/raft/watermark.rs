//! A small file next to the log that records how far the log must reach.
//!
//! The log library mistakes damage anywhere in its last file for a torn tail and truncates there, which could silently
//! lose acknowledged entries or a vote. The watermark is written after each sync of the log but is not synced itself,
//! so it is never ahead of the durable log; after a power loss it may be behind. A log that is behind its watermark is
//! refused.
//!
//! It also detects that the log has left its path: deleted files and unmounted disks accept every write and sync, but
//! their data is lost when the process exits.
//!
//! ```text
//! "AWM1" | term | vote | last index | term of the last entry | CRC-32 of all before     (u64s and u32, big-endian)
//! ```

use std::fs::{File, OpenOptions};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use consensus::LogError;
use raft::eraftpb::{Entry, HardState};

const MAGIC: &[u8; 4] = b"AWM1";
const LENGTH: usize = 40;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Watermark {
    pub(super) term: u64,
    pub(super) vote: u64,
    pub(super) last_index: u64,
    pub(super) last_term: u64,
}

/// The open watermark file and its current value.
#[derive(Debug)]
pub(super) struct WatermarkFile {
    path: PathBuf,
    file: File,
    /// The device and inode number of the file.
    id: (u64, u64),
    watermark: Watermark,
}

fn io_error(action: &'static str) -> impl FnOnce(std::io::Error) -> LogError {
    move |error| LogError::Engine { action, reason: error.to_string() }
}

impl Watermark {
    fn encode(self) -> [u8; LENGTH] {
        let mut bytes = [0; LENGTH];
        bytes[..4].copy_from_slice(MAGIC);
        let values = [self.term, self.vote, self.last_index, self.last_term];
        for (field, value) in bytes[4..36].as_chunks_mut().0.iter_mut().zip(values) {
            *field = value.to_be_bytes();
        }
        let crc = crc32fast::hash(&bytes[..36]);
        bytes[36..].copy_from_slice(&crc.to_be_bytes());
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (head, crc) = bytes.split_at_checked(36)?;
        if &head[..4] != MAGIC || crc != crc32fast::hash(head).to_be_bytes() {
            return None;
        }
        let mut values = head[4..].as_chunks().0.iter().copied().map(u64::from_be_bytes);
        let mut next = || values.next().expect("four fields");
        Some(Self { term: next(), vote: next(), last_index: next(), last_term: next() })
    }

    /// Returns whether a log with this vote and last entry reaches the watermark. Indexes are only compared within a
    /// term, because a later term may have replaced a longer tail.
    pub(super) fn is_reached_by(&self, hard_state: &HardState, last_index: u64, last_term: u64) -> bool {
        let vote = (hard_state.term, hard_state.vote);
        let has_vote = vote.0 > self.term || (vote.0 == self.term && (self.vote == 0 || vote.1 == self.vote));
        has_vote && (last_term, last_index) >= (self.last_term, self.last_index)
    }
}

impl WatermarkFile {
    /// Opens or creates the file. An empty or zeroed file, as a power loss may leave, counts as a zero watermark.
    pub(super) fn open(path: &Path) -> Result<Self, LogError> {
        let mut options = OpenOptions::new();
        let result = options.read(true).write(true).create(true).truncate(false).open(path);
        let file = result.map_err(io_error("open its watermark"))?;
        let bytes = std::fs::read(path).map_err(io_error("read its watermark"))?;
        let watermark = if bytes.iter().all(|byte| *byte == 0) {
            Watermark::default()
        } else {
            Watermark::decode(&bytes).ok_or_else(|| LogError::Damaged("its watermark cannot be read".to_owned()))?
        };
        let id =
            file.metadata().map(|metadata| (metadata.dev(), metadata.ino())).map_err(io_error("read its watermark"))?;
        Ok(Self { path: path.to_owned(), file, id, watermark })
    }

    fn write(&self) -> Result<(), LogError> {
        self.file.write_all_at(&self.watermark.encode(), 0).map_err(io_error("write its watermark"))?;
        let metadata = std::fs::metadata(&self.path).map(|metadata| (metadata.dev(), metadata.ino()));
        if metadata.ok() == Some(self.id) {
            return Ok(());
        }
        let reason = format!("{} was deleted, moved or unmounted while it was in use", self.path.display());
        Err(LogError::Engine { action: "be persisted", reason })
    }

    pub(super) fn current(&self) -> Watermark {
        self.watermark
    }

    /// Overwrites the watermark after the log was reset to a snapshot. `index` and `term` identify the snapshot's last
    /// entry; the current term and the vote come from `hard_state`. The watermark may move backwards.
    ///
    /// The log must already be synced; this file is written but not synced. Fails if the write fails, or if the file
    /// was deleted, moved or unmounted.
    pub(super) fn reset(&mut self, index: u64, term: u64, hard_state: &HardState) -> Result<(), LogError> {
        self.watermark = Watermark { term: hard_state.term, vote: hard_state.vote, last_index: index, last_term: term };
        self.write()
    }

    /// Advances the watermark to the last of `entries` and to `hard_state`, which must already be synced. Fails like
    /// [`Self::reset`].
    pub(super) fn raise(&mut self, entries: &[Entry], hard_state: Option<&HardState>) -> Result<(), LogError> {
        if let Some(hard_state) = hard_state {
            self.watermark.term = hard_state.term;
            self.watermark.vote = hard_state.vote;
        }
        if let Some(last) = entries.last() {
            self.watermark.last_index = last.index;
            self.watermark.last_term = last.term;
        }
        self.write()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vote(term: u64, vote: u64) -> HardState {
        HardState { term, vote, ..HardState::default() }
    }

    #[test]
    fn log_behind_the_mark_is_detected() {
        let watermark = Watermark { term: 5, vote: 2, last_index: 100, last_term: 4 };
        assert!(watermark.is_reached_by(&vote(5, 2), 100, 4));
        assert!(watermark.is_reached_by(&vote(6, 0), 101, 4));
        assert!(watermark.is_reached_by(&vote(6, 1), 90, 6), "a later leader replaced the end");
        assert!(!watermark.is_reached_by(&vote(5, 2), 99, 4), "entries are lost");
        assert!(!watermark.is_reached_by(&vote(5, 2), 200, 3), "entries are lost");
        assert!(!watermark.is_reached_by(&vote(4, 2), 100, 4), "a term is lost");
        assert!(!watermark.is_reached_by(&vote(5, 0), 100, 4), "a vote is lost");
        assert!(Watermark::default().is_reached_by(&HardState::default(), 0, 0));
    }

    /// Checks the golden bytes, which later versions must still read.
    #[test]
    fn bytes_are_stable_and_damage_is_refused() {
        let watermark = Watermark { term: 1, vote: 2, last_index: 3, last_term: 4 };
        let mut bytes = watermark.encode();
        assert_eq!(&bytes[..4], b"AWM1");
        assert_eq!((bytes[11], bytes[19], bytes[27], bytes[35]), (1, 2, 3, 4));
        assert_eq!(Watermark::decode(&bytes), Some(watermark));
        bytes[20] ^= 1;
        assert_eq!(Watermark::decode(&bytes), None);
        assert_eq!(Watermark::decode(&bytes[..20]), None);
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("watermark");
        std::fs::write(&path, bytes).expect("written");
        assert!(matches!(WatermarkFile::open(&path), Err(LogError::Damaged(_))));
    }
}
