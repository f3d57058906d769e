use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, Reply};
use crate::rules::calls;
use crate::rules::transaction::Transaction;

/// Removes at most `limit` expired results of relayed calls. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ExpireCalls {
    /// The last key that the leader has removed. Starting behind it avoids a scan of the store's tombstones.
    #[n(0)]
    #[cbor(with = "minicbor::bytes")]
    pub after: Vec<u8>,
    #[n(1)]
    pub limit: u32,
}

impl Operation for ExpireCalls {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("ExpireCalls")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        calls::expired(&txn.rows, txn.now, &self.after, self.limit)?.into_iter().for_each(|key| txn.remove(key));
        Ok(Reply::Done)
    }
}
