use minicbor::{Decode, Encode};
use types::BlockId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, LeaseRow, Outcome, Reply, Rows, key};
use crate::rules::journals;
use crate::rules::transaction::Transaction;
use crate::rules::writer::FileUnderLease;

/// Starts a new attempt to recover the block that a lost writer left open. It gets a higher generation, which fences
/// the writer and all earlier attempts. The journal of a removed file is dropped instead. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct BeginRecovery {
    #[n(0)]
    pub block: BlockId,
}

impl Operation for BeginRecovery {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("BeginRecovery")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let journal = journals::journal_of(&txn.rows, self.block.inode())?;
        let mut row =
            match journal.filter(|journal| (journal.block, journal.session) == (self.block, LeaseRow::RECOVERY)) {
                Some(journal) if journals::target(&txn.rows, &journal)?.is_none() => {
                    journals::discard(txn, &journal)?;
                    return Ok(Reply::Done);
                }
                Some(_) => txn.rows.require(&key::block(self.block))?,
                None => FileUnderLease::of_recovery(txn, self.block)?.1,
            };
        let generation = row.newest_generation().next();
        row.recovery = Some(generation);
        txn.put_block(self.block, &row);
        Ok(Reply::Generation { generation })
    }
}
