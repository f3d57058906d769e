use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, PathRef, Reply};
use crate::rules::transaction::Transaction;
use crate::rules::tree;

/// Atomically swaps two entries of any type.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Exchange {
    #[n(0)]
    pub first: PathRef,
    #[n(1)]
    pub second: PathRef,
}

impl Operation for Exchange {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("Exchange").on(&self.first).and(&self.second)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        tree::exchange(txn, &self.first, &self.second)?;
        Ok(Reply::Done)
    }
}
