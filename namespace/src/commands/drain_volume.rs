use minicbor::{Decode, Encode};
use types::StorageId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, Reply, key};
use crate::rules::transaction::Transaction;

/// Starts or ends the drain of one volume. A draining volume gets no new replicas, and its replicas are copied to
/// others.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct DrainVolume {
    #[n(0)]
    pub storage: StorageId,
    /// `false` returns the volume to service.
    #[n(1)]
    pub drain: bool,
}

impl Operation for DrainVolume {
    fn audit(&self) -> AuditedOperation {
        // The operator's request is audited separately.
        AuditedOperation::internal("DrainVolume")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        txn.caller.check_superuser(|| self.storage.to_string())?;
        match self.drain {
            true => txn.mark(key::draining_volume(self.storage)),
            false => txn.remove(key::draining_volume(self.storage)),
        }
        Ok(Reply::Done)
    }
}
