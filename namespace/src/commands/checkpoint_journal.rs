use minicbor::{Decode, Encode};
use types::BlockId;
use types::journal::MAX_LENGTH;

use crate::commands::operation::Operation;
use crate::commands::write_extents::WriteExtents;
use crate::model::{AuditedOperation, JournalError, JournalRow, Outcome, PathRef, Reply};
use crate::rules::content::ContentEditor;
use crate::rules::journals;
use crate::rules::transaction::Transaction;

/// Commits writes to a file with a journal, and advances the checkpoint past the records that they supersede. It is refused unless the
/// session still holds the journal.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct CheckpointJournal {
    #[n(0)]
    pub block: BlockId,
    /// A position before the current checkpoint leaves that unchanged.
    #[n(1)]
    pub checkpoint: u64,
    /// The extents to write, addressed to the inode of the file. `None` for the first checkpoint, which
    /// confirms that the replicas exist.
    #[n(2)]
    pub write: Option<WriteExtents>,
}

impl Operation for CheckpointJournal {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("CheckpointJournal").on(self.block.inode())
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let inode = self.block.inode();
        let place = PathRef { base: inode, path: Vec::new() };
        // First: reading the file makes a writer that has lost the journal wait for its recovery.
        let attributes = ContentEditor::load_for_change(txn, &place)?.row.attributes(None);
        let journal = journals::held_by(&txn.rows, self.block, txn.require_session()?)?;
        if self.checkpoint > MAX_LENGTH.get() || self.write.as_ref().is_some_and(|write| write.place != place) {
            return Err(JournalError::BadRecords { inode }.into());
        }
        journals::save(txn, &JournalRow { checkpoint: journal.checkpoint.max(self.checkpoint), ..journal });
        match &self.write {
            Some(write) => write.apply(txn),
            None => Ok(Reply::Written { attributes, offset: 0, next: None }),
        }
    }
}
