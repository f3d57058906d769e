use minicbor::{Decode, Encode};
use types::ByteSize;

use crate::commands::operation::Operation;
use crate::model::limits::MAX_STEP;
use crate::model::{AuditedOperation, Outcome, Reply};
use crate::rules::feed_upkeep;
use crate::rules::transaction::Transaction;

/// Deletes at most `limit` events that exceed the retention. From level 5, it also reports ended transfers, and starts copied
/// rules after a failover. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct TrimFeeds {
    #[n(0)]
    pub limit: u32,
    /// The bytes that all feeds together may keep.
    #[n(1)]
    pub space: ByteSize,
}

impl Operation for TrimFeeds {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("TrimFeeds")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        Ok(Reply::Step { more: feed_upkeep::step(txn, self.space, self.limit.clamp(1, MAX_STEP))? })
    }
}
