use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditSubject, AuditedOperation, Outcome, Reply};
use crate::rules::bucket;
use crate::rules::transaction::Transaction;
use crate::rules::versions::sealing;

/// Turns the next objects that a bucket had before its versioning into versions. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SealObjects {
    #[n(0)]
    pub bucket: String,
}

impl Operation for SealObjects {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("SealObjects").on(AuditSubject::bucket(&self.bucket))
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let bucket = bucket::open(&txn.rows, txn.caller, &self.bucket)?;
        Ok(Reply::Step { more: sealing::step(txn, &self.bucket, bucket)? })
    }
}
