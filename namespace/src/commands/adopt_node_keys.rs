use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::identity::{KeyHolder, NodeKey, NodeKeyRow};
use crate::model::limits::MAX_NODE_KEYS;
use crate::model::{AuditedOperation, Error, Outcome, Reply, Rows, View, key};
use crate::rules::identities;
use crate::rules::transaction::Transaction;

/// Registers the keys of a cluster's initial nodes. Does nothing if any node already has a key. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct AdoptNodeKeys {
    #[n(0)]
    pub nodes: Vec<NodeKey>,
}

impl Operation for AdoptNodeKeys {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("AdoptNodeKeys")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        if !txn.rows.page(&key::node_keys(), 1)?.is_empty() {
            return Ok(Reply::Done);
        }
        if self.nodes.len() > MAX_NODE_KEYS {
            return Err(Error::TooManyNodeKeys { limit: MAX_NODE_KEYS as u32 }.into());
        }
        for NodeKey { name, key: public_key } in &self.nodes {
            identities::check_name(name)?;
            if txn.rows.get(&key::node_key(name))?.is_some() {
                return Err(Error::NodeHasKey { name: name.clone() }.into());
            }
            identities::register_key(txn, public_key, &KeyHolder::Node { name: name.clone() })?;
            txn.put(key::node_key(name), &NodeKeyRow { key: *public_key, datanode: None });
        }
        Ok(Reply::Done)
    }
}
