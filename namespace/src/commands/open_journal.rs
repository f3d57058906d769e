use minicbor::{Decode, Encode};
use types::journal::MAX_PER_SESSION;
use types::{BlockId, InodeId, SessionId};

use crate::commands::operation::Operation;
use crate::model::limits::{MAX_FILE, MAX_JOURNALS};
use crate::model::{
    AuditedOperation, BlockLocation, Error, FileData, JournalError, JournalRow, NewBlock, Outcome, PathRef, QueryError,
    Reply,
};
use crate::rules::content::ContentEditor;
use crate::rules::transaction::Transaction;
use crate::rules::{access, delegations, journals, writer};

/// Gives the session a write journal for a file. Other sessions wait for its end before they read or change the file.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct OpenJournal {
    #[n(0)]
    pub inode: InodeId,
    #[n(1)]
    pub targets: Vec<BlockLocation>,
}

impl Operation for OpenJournal {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("OpenJournal").on(self.inode)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let inode = self.inode;
        let session = txn.require_session()?;
        let mut content = ContentEditor::load_for_change(txn, &PathRef { base: inode, path: Vec::new() })?;
        self.check(txn, &content, session)?;
        writer::check_targets(inode, &self.targets)?;
        let file = content.row.require_file_mut()?;
        let FileData::Blocks { next_block, .. } = &mut file.data else {
            return Err(self.refusal("it is stored inline"));
        };
        let block = BlockId::new(inode, *next_block);
        // This change of the row also invalidates the caches of other clients.
        *next_block = next_block.checked_add(1).ok_or(Error::FileTooLarge { inode, limit: MAX_FILE })?;
        let row = writer::add_block(txn, block, file, &self.targets)?;
        journals::add(txn, &JournalRow { session, block, checkpoint: 0, accepts_loss: false });
        let attributes = content.row.attributes(None);
        content.save_unchanged(txn);
        let block = Some(NewBlock::of_row(block, row));
        Ok(Reply::Created { attributes, block })
    }
}

impl OpenJournal {
    fn check(&self, txn: &Transaction<'_>, content: &ContentEditor, session: SessionId) -> Outcome<()> {
        let directory = content.home.counted_in(&txn.rows, self.inode)?;
        let reason = if content.file()?.writing {
            "it is open as a stream"
        } else if access::without_privileges(content.row.mode) != content.row.mode {
            "it has setuid or setgid"
        } else if journals::journal_of(&txn.rows, self.inode)?.is_some() {
            "it already has one"
        } else if journals::of_session(&txn.rows, session, MAX_PER_SESSION)?.len() == MAX_PER_SESSION {
            "the session has too many journals"
        } else if txn.system.journals >= Some(MAX_JOURNALS) {
            "the cluster has too many journals"
        } else if directory.map_or(Ok(false), |directory| delegations::is_quota_tight(&txn.rows, directory))? {
            "a quota is nearly full"
        } else {
            return Ok(());
        };
        Err(self.refusal(reason))
    }

    fn refusal(&self, reason: &str) -> QueryError {
        JournalError::NotAllowed { inode: self.inode, reason: reason.to_owned() }.into()
    }
}
