use minicbor::{Decode, Encode};
use types::NodeId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Error, NodeRow, Outcome, Reply, Rows, ServiceState, key};
use crate::rules::transaction::Transaction;

/// Removes a decommissioned datanode from the state. Its process, if it starts again, registers as a new datanode.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ForgetDatanode {
    #[n(0)]
    pub node: NodeId,
}

impl Operation for ForgetDatanode {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("ForgetDatanode").on(self.node.to_string())
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let node = self.node;
        let row: NodeRow = txn.rows.row(&key::node(node))?.ok_or(Error::UnknownNode { node })?;
        if row.service() != ServiceState::Decommissioned {
            return Err(Error::NotDecommissioned { node }.into());
        }
        txn.remove(key::node(node));
        Ok(Reply::Done)
    }
}
