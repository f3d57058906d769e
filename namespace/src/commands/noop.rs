use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, Reply};
use crate::rules::transaction::Transaction;

/// Changes nothing. The first entry of a new leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Noop;

impl Operation for Noop {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("Noop")
    }

    fn apply(&self, _: &mut Transaction<'_>) -> Outcome<Reply> {
        Ok(Reply::Done)
    }
}
