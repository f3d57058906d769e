//! The blocks that are still being written and already hold acknowledged bytes.

use types::{BlockId, SessionId};

use crate::model::key::{self, KeyRange};
use crate::model::{BlockRow, JournalRow, LeaseRow, Rows, View, ViewError, codec};

/// The last block of a stream that has visible bytes, or a write journal with a checkpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenBlock {
    pub block: BlockId,
    pub row: BlockRow,
    /// The session that writes the block, or `None` while it is recovered.
    pub writer: Option<SessionId>,
    pub is_journal: bool,
}

/// A position in the open blocks of the cluster. Each page may be read from another state.
#[derive(Debug)]
pub struct OpenBlockCursor {
    /// The unread rows, or `None` if all were read.
    leases: Option<KeyRange>,
    journals: Option<KeyRange>,
}

impl Default for OpenBlockCursor {
    fn default() -> Self {
        Self { leases: Some(key::leases()), journals: Some(key::all_journals()) }
    }
}

impl OpenBlockCursor {
    pub const fn is_finished(&self) -> bool {
        self.leases.is_none() && self.journals.is_none()
    }

    /// Returns the open blocks of the next `limit` leases and of as many journals.
    pub fn next_blocks(&mut self, view: &dyn View, limit: usize) -> Result<Vec<OpenBlock>, ViewError> {
        let next_page = |unread: &mut Option<KeyRange>| {
            let Some(range) = unread.take() else { return Ok(Vec::new()) };
            let page = view.page(&range, limit)?;
            *unread = page.last().filter(|_| page.len() == limit).map(|(key, _)| range.after(key.clone()));
            Ok::<_, ViewError>(page)
        };
        let mut found = Vec::new();
        for (key, value) in next_page(&mut self.leases)? {
            let lease: LeaseRow = codec::decode(&key, &value)?;
            let Some(number) = lease.block else { continue };
            let block = BlockId::new(key::owner_of(&key)?, number);
            let writer = (!lease.is_recovering()).then_some(lease.session);
            let row = view.block(block)?.filter(|row| row.length.get() > 0);
            found.extend(row.map(|row| OpenBlock { block, row, writer, is_journal: false }));
        }
        for (key, value) in next_page(&mut self.journals)? {
            let journal: JournalRow = codec::decode(&key, &value)?;
            let row = view.block(journal.block)?.filter(|_| journal.checkpoint > 0);
            found.extend(row.map(|row| OpenBlock {
                block: journal.block,
                row,
                writer: journal.writer(),
                is_journal: true,
            }));
        }
        Ok(found)
    }
}
