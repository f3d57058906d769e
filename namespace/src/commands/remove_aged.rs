use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::limits::MAX_STEP;
use crate::model::{AuditedOperation, Error, ExpiredFile, Outcome, Reply};
use crate::rules::transaction::Transaction;
use crate::rules::ttl;

/// Removes files that have exceeded the TTL of their directory, after rechecking each. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RemoveAged {
    #[n(0)]
    pub expired: Vec<ExpiredFile>,
}

impl Operation for RemoveAged {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("RemoveAged")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let expired = &self.expired;
        if expired.len() > MAX_STEP as usize {
            return Err(Error::TooManyAged { count: expired.len() as u64, limit: MAX_STEP }.into());
        }
        expired.iter().try_for_each(|expired| ttl::remove(txn, expired))?;
        Ok(Reply::Done)
    }
}
