use minicbor::{Decode, Encode};
use types::BlockId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, Reply};
use crate::rules::journals;
use crate::rules::transaction::Transaction;

/// Ends a write journal. Issued by its writer, or by the leader if the writer does not follow a recall. It does nothing if the journal has
/// already ended or belongs to another session.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct CloseJournal {
    #[n(0)]
    pub block: BlockId,
    /// Hands the journal to recovery. Otherwise the writer has committed all records, and the block is dropped.
    #[n(1)]
    pub replay: bool,
}

impl Operation for CloseJournal {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("CloseJournal").on(self.block.inode())
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let journal = journals::journal_of(&txn.rows, self.block.inode())?;
        match journal
            .filter(|journal| journal.block == self.block && txn.session.is_none_or(|own| own == journal.session))
        {
            Some(journal) if self.replay => journals::transfer_usage(txn, &journal)?,
            Some(journal) => journals::discard(txn, &journal)?,
            None => {}
        }
        Ok(Reply::Done)
    }
}
