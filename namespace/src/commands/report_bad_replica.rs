use minicbor::{Decode, Encode};
use types::{BlockId, GenStamp, StorageId};

use crate::commands::operation::Operation;
use crate::model::incident::IncidentKind;
use crate::model::{AuditedOperation, Effect, Outcome, Reply};
use crate::rules::transaction::Transaction;
use crate::rules::{incidents, replicas};

/// Marks a replica as damaged: it does not count, is read only as a last resort, and is deleted once enough good ones exist.
/// Even the last one is marked, and is then kept.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ReportBadReplica {
    #[n(0)]
    pub block: BlockId,
    #[n(1)]
    pub generation: GenStamp,
    #[n(2)]
    pub storage: StorageId,
}

impl Operation for ReportBadReplica {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("ReportBadReplica")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let block = self.block;
        let mut row = replicas::committed(txn, block, self.generation)?;
        let Some(location) = replicas::take(&mut row.replicas, self.storage) else { return Ok(Reply::Done) };
        incidents::record(txn, IncidentKind::LostReplicas, (self.storage.to_string(), String::new()), 1)?;
        row.bad.push(location);
        replicas::drop_bad_if_enough(txn, block, &mut row);
        txn.put_block(block, &row);
        if row.missing() > 0 || row.stripe.is_some() {
            txn.effect(Effect::ReplicationShort(block));
        }
        Ok(Reply::Done)
    }
}
