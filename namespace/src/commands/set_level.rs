use minicbor::{Decode, Encode};
use types::ClusterLevel;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, Reply, View};
use crate::rules::replica_index;
use crate::rules::transaction::Transaction;

/// Raises the level of the cluster, which all nodes support. A lower one, or the same again, changes nothing. A member that
/// does not support it stops at this command, before it writes anything. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetLevel {
    #[n(0)]
    pub level: ClusterLevel,
}

impl Operation for SetLevel {
    fn audit(&self) -> AuditedOperation {
        // The request of the operator has an entry of its own.
        AuditedOperation::internal("SetLevel")
    }

    fn apply<V: View>(&self, txn: &mut Transaction<'_, V>) -> Outcome<Reply> {
        txn.caller.check_superuser(|| "the cluster level".to_owned())?;
        txn.raise_level(self.level);
        // The index of a new cluster is complete from the start.
        if txn.level() >= replica_index::SINCE && txn.system.blocks == 0 {
            replica_index::extend(txn, 1)?;
        }
        Ok(Reply::Done)
    }
}
