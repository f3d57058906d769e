use minicbor::{Decode, Encode};
use types::ClusterLevel;

use crate::commands::operation::{Operation, level_4_if};
use crate::model::limits::MAX_CLOSED;
use crate::model::{AuditedOperation, ClosedHandles, Error, Outcome, Reply};
use crate::rules::handles;
use crate::rules::transaction::Transaction;

/// Closes handles of the session atomically. Fails if the session has fewer handles than are to be closed.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct CloseHandles {
    #[n(0)]
    pub closed: Vec<ClosedHandles>,
}

impl Operation for CloseHandles {
    fn since_fields(&self) -> ClusterLevel {
        level_4_if(self.closed.iter().any(|closed| closed.writers.is_some()))
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("CloseHandles")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let session = txn.require_session()?;
        if self.closed.len() > MAX_CLOSED {
            return Err(Error::TooManyClosed { limit: MAX_CLOSED as u32 }.into());
        }
        self.closed.iter().try_for_each(|closed| handles::close(txn, session, *closed))?;
        Ok(Reply::Done)
    }
}
