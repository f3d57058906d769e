use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::commands::set_service::SetService;
use crate::model::identity::NodeKeyRow;
use crate::model::{AuditedOperation, Error, Outcome, QueryError, Reply, Rows, ServiceState, View, key};
use crate::rules::transaction::Transaction;

/// Revokes the key of a node, or withdraws its invitation. The blocks of its datanode are repaired from other replicas.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ExpelNode {
    #[n(0)]
    pub name: String,
    /// The display name of the operator.
    #[n(1)]
    pub by: String,
}

impl Operation for ExpelNode {
    fn audit(&self) -> AuditedOperation {
        // The operator's request is audited separately.
        AuditedOperation::internal("ExpelNode")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { name, by } = self;
        txn.caller.check_superuser(|| format!("node {name}"))?;
        let row: Option<NodeKeyRow> = txn.rows.row(&key::node_key(name))?;
        if row.is_none() && txn.rows.get(&key::invitation(name))?.is_none() {
            return Err(Error::NoNodeKey { name: name.clone() }.into());
        }
        txn.remove(key::invitation(name));
        txn.remove(key::node_key(name));
        let Some(node) = row.and_then(|row| row.datanode) else { return Ok(Reply::Done) };
        let decommission =
            SetService { node, service: ServiceState::Decommissioning, only_if: None, by: Some(by.clone()) };
        match decommission.apply(txn) {
            // The key is revoked even if the datanode is unknown, or no other datanode could take its blocks.
            Err(QueryError::Refused(Error::UnknownNode { .. } | Error::LastInService { .. })) => Ok(Reply::Done),
            result => result,
        }
    }
}
