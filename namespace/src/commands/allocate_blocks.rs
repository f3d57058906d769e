use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, BlockLocation, Outcome, Reply};
use crate::rules::transaction::Transaction;
use crate::rules::{pending, tree};

/// Preallocates one block for each list of targets. The blocks belong to the session until they are committed to a
/// file.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct AllocateBlocks {
    /// The replication factor of the files that will use the blocks.
    #[n(0)]
    pub wanted: u8,
    #[n(1)]
    pub targets: Vec<Vec<BlockLocation>>,
}

impl Operation for AllocateBlocks {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("AllocateBlocks")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        tree::check_replication(self.wanted)?;
        Ok(Reply::Blocks { blocks: pending::allocate(txn, self.wanted, &self.targets)? })
    }
}
