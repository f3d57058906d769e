use minicbor::{Decode, Encode};
use types::ByteSize;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, BlockDone, Error, Outcome, Reply};
use crate::rules::transaction::Transaction;
use crate::rules::writer::FileUnderLease;

/// Commits the result of a block recovery, and closes the file or returns it to its named writer. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct CommitRecovery {
    /// The replicas that were finalized at this length under the recovery's generation. An empty block is dropped,
    /// which is allowed only if none of its bytes were visible.
    #[n(0)]
    pub recovered: BlockDone,
}

impl Operation for CommitRecovery {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("CommitRecovery")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let BlockDone { block, generation: given, length, .. } = self.recovered;
        let (mut leased_file, row) = FileUnderLease::of_recovery(txn, block)?;
        if row.recovery != Some(given) {
            return Err(Error::StaleGeneration { block, given, current: row.newest_generation() }.into());
        }
        if length < row.length {
            return Err(Error::BlockVisible { block, length: row.length }.into());
        }
        // A gateway commits the first flush of a block, and acknowledges later ones ahead of their commit.
        let may_be_acknowledged = leased_file.lease.is_relayed.is_some() && row.length > ByteSize::ZERO;
        if length == ByteSize::ZERO || leased_file.is_covered_inline(length)? {
            leased_file.drop_block(txn, block, &row)?;
        } else {
            leased_file.finish_recovered(txn, &self.recovered, row)?;
        }
        match leased_file.lease.writer {
            Some(_) => drop(leased_file.release(txn)?),
            None => leased_file.close(txn)?,
        }
        if may_be_acknowledged {
            txn.waive_quotas();
        }
        Ok(Reply::Done)
    }
}
