use minicbor::{Decode, Encode};
use types::InodeId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, BlockDone, BlockLocation, Error, Outcome, Reply};
use crate::rules::transaction::Transaction;
use crate::rules::writer::FileUnderLease;

/// Commits the block being written, if any, and begins the next.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct AddBlock {
    #[n(0)]
    pub inode: InodeId,
    #[n(1)]
    pub previous: Option<BlockDone>,
    #[n(2)]
    pub targets: Vec<BlockLocation>,
    /// The number of finalized replicas that the previous block needs before the file can be flushed or closed.
    #[n(3)]
    pub min_replicas: u8,
}

impl Operation for AddBlock {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("AddBlock").on(self.inode)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let mut leased_file = FileUnderLease::of_session(txn, self.inode)?;
        if let Some(previous) = &self.previous {
            if previous.length.get() == 0 {
                let limit = leased_file.row.require_file()?.block_size;
                return Err(Error::BlockLength { block: previous.block, length: previous.length, limit }.into());
            }
            leased_file.finish_block_degraded(txn, previous, self.min_replicas)?;
        }
        let block = leased_file.begin_block(txn, &self.targets)?;
        leased_file.save(txn)?;
        Ok(Reply::Block { block })
    }
}
