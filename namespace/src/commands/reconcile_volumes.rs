use minicbor::{Decode, Encode};
use types::StorageId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, Reply, key};
use crate::rules::transaction::Transaction;

/// Records that the stripes of these volumes were adopted and their replicas compared with a restored state. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ReconcileVolumes {
    #[n(0)]
    pub volumes: Vec<StorageId>,
}

impl Operation for ReconcileVolumes {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("ReconcileVolumes")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        for volume in &self.volumes {
            txn.mark(key::reconciled_volume(*volume));
        }
        Ok(Reply::Done)
    }
}
