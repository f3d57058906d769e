//! Write journals: blocks that hold the synced writes of a file until they are committed.

use minicbor::{Decode, Encode};
use types::{BlockId, SessionId};

use crate::model::block::LeaseRow;

/// The journal of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct JournalRow {
    /// The writer, or session 0 while the leader recovers the journal.
    #[n(0)]
    pub session: SessionId,
    #[n(1)]
    pub block: BlockId,
    /// The position up to which all records are committed. It is zero until every replica exists on disk.
    #[n(2)]
    pub checkpoint: u64,
    /// The owner of the file has allowed a recovery that loses synced writes.
    #[n(3)]
    pub accepts_loss: bool,
}

impl JournalRow {
    /// Returns the session that writes the journal, or `None` while it is recovered.
    pub fn writer(&self) -> Option<SessionId> {
        Some(self.session).filter(|session| *session != LeaseRow::RECOVERY)
    }
}

/// The range of a file that one record of a journal holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct JournalRecord {
    #[n(0)]
    pub offset: u64,
    #[n(1)]
    pub length: u32,
}
