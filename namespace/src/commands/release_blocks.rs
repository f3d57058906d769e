use minicbor::{Decode, Encode};
use types::BlockId;

use crate::commands::operation::Operation;
use crate::model::limits::MAX_PENDING;
use crate::model::{AuditedOperation, Error, Outcome, Reply};
use crate::rules::pending;
use crate::rules::transaction::Transaction;

/// Frees preallocated blocks of the session atomically.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ReleaseBlocks {
    #[n(0)]
    pub blocks: Vec<BlockId>,
}

impl Operation for ReleaseBlocks {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("ReleaseBlocks")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let blocks = &self.blocks;
        if blocks.len() > MAX_PENDING {
            let count = u32::try_from(blocks.len()).unwrap_or(u32::MAX);
            return Err(Error::BadAllocation { count, limit: MAX_PENDING as u32 }.into());
        }
        for block in blocks {
            pending::release(txn, *block)?;
        }
        Ok(Reply::Done)
    }
}
