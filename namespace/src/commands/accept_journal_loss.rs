use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, JournalError, JournalRow, Outcome, PathRef, Reply, path};
use crate::rules::transaction::Transaction;
use crate::rules::{journals, resolve};

/// Allows the recovery of a write journal to end with the replicas that respond, even if they lack synced writes. Only the owner of the
/// file may send it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct AcceptJournalLoss {
    #[n(0)]
    pub place: PathRef,
}

impl Operation for AcceptJournalLoss {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("AcceptJournalLoss").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let display = || path::show(&self.place);
        let (_, row) = resolve::find_inode(&txn.rows, txn.caller, &self.place)?;
        txn.caller.check_owner(&row, display)?;
        let journal = journals::journal_of(&txn.rows, row.inode)?;
        let journal = journal.filter(|journal| journal.writer().is_none());
        let journal = journal.ok_or_else(|| JournalError::NotRecovering { place: display() })?;
        journals::save(txn, &JournalRow { accepts_loss: true, ..journal });
        Ok(Reply::Done)
    }
}
