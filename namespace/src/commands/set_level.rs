use minicbor::{Decode, Encode};
use types::ClusterLevel;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, Reply};
use crate::rules::transaction::Transaction;
use crate::rules::{replica_index, users};

/// Raises the cluster level to one that all nodes support. A lower or equal level does nothing. A member that does not
/// support the level stops before applying this command. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetLevel {
    #[n(0)]
    pub level: ClusterLevel,
}

impl Operation for SetLevel {
    fn audit(&self) -> AuditedOperation {
        // The operator's request is audited separately.
        AuditedOperation::internal("SetLevel")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        txn.caller.check_superuser(|| "the cluster level".to_owned())?;
        if txn.level() < ClusterLevel::SIGN_ON && self.level >= ClusterLevel::SIGN_ON {
            users::index_all(txn)?;
        }
        txn.raise_level(self.level);
        // The index of a new cluster is complete from the start.
        if txn.level() >= replica_index::SINCE && txn.system.blocks == 0 {
            replica_index::extend(txn, 1)?;
        }
        Ok(Reply::Done)
    }
}
