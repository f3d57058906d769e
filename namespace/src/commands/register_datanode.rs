use minicbor::{Decode, Encode};
use types::{ClusterLevel, NodeId};

use crate::commands::operation::Operation;
use crate::model::identity::{NodeKeyRow, PublicKey};
use crate::model::limits::{MAX_STORAGES, MAX_TEXT};
use crate::model::{AuditedOperation, Error, NodeRow, Outcome, Reply, Rows, key};
use crate::rules::transaction::Transaction;
use crate::rules::{identities, volume_owners};

/// Registers a datanode that has started, moved, or changed its volumes. Its volumes take precedence over its claimed
/// id in identifying it. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RegisterDatanode {
    #[n(0)]
    pub node: NodeRow,
    /// The key with which the node authenticated. The datanode registered under that key overrides the claimed id. From
    /// level 2 on.
    #[n(1)]
    pub key: Option<PublicKey>,
}

impl Operation for RegisterDatanode {
    fn since_fields(&self) -> ClusterLevel {
        if self.key.is_some() { ClusterLevel::new(2) } else { ClusterLevel::FIRST }
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("RegisterDatanode")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let owner = match &self.key {
            Some(key) => Some(identities::node_with_key(&txn.rows, key)?.ok_or(Error::KeyRevoked)?),
            None => None,
        };
        let registered_id = owner.as_ref().map(|(_, row)| row.datanode.unwrap_or(UNREGISTERED));
        let node = &NodeRow { id: registered_id.unwrap_or(self.node.id), ..self.node.clone() };
        check_node(node)?;
        // After a plain restart the volumes are unchanged, so no other datanode can own them.
        let related_nodes = match txn.rows.row::<NodeRow>(&key::node(node.id))? {
            Some(row) if row.storages == node.storages => vec![row],
            Some(_) | None => volume_owners::related_nodes(txn, node)?,
        };
        let mut owners =
            related_nodes.iter().filter(|row| row.storages.iter().any(|storage| node.storages.contains(storage)));
        let node_with_id = related_nodes.iter().find(|row| row.id == node.id);
        let existing_node = owners.next().or(node_with_id);
        let other_nodes = related_nodes.iter().filter(|row| Some(row.id) != existing_node.map(|row| row.id));
        for owner in other_nodes {
            if let Some(storage) = owner.storages.iter().find(|storage| node.storages.contains(storage)) {
                return Err(Error::StorageTaken { storage: *storage, owner: owner.id }.into());
            }
        }
        let id = match (existing_node, node_with_id) {
            // A registered datanode reports a volume that belongs to another one.
            (Some(existing_node), Some(node_with_id)) if existing_node.id != node_with_id.id => {
                let storage = existing_node.storages.iter().find(|storage| node.storages.contains(storage));
                let storage = *storage.expect("a node with another id was matched by a storage");
                return Err(Error::StorageTaken { storage, owner: existing_node.id }.into());
            }
            (Some(existing_node), _) => existing_node.id,
            (None, _) => {
                let id: NodeId = txn.system.next_node;
                txn.system.next_node = id.next();
                id
            }
        };
        if let Some((name, row)) = owner
            && row.datanode != Some(id)
        {
            // Disks belong to the node that registered them, until it is expelled.
            if existing_node.is_some()
                && identities::nodes(&txn.rows)?.iter().any(|(other, row)| *other != name && row.datanode == Some(id))
            {
                return Err(Error::StorageTaken { storage: node.storages[0], owner: id }.into());
            }
            txn.put(key::node_key(&name), &NodeKeyRow { datanode: Some(id), ..row });
        }
        let row = NodeRow { id, service: existing_node.and_then(|row| row.service), ..node.clone() };
        if existing_node != Some(&row) {
            txn.put(key::node(id), &row);
        }
        Ok(Reply::Node { node: id })
    }
}

/// The placeholder id of an unregistered datanode.
const UNREGISTERED: NodeId = NodeId::new(0);

fn check_node(node: &NodeRow) -> Outcome<()> {
    let texts = [&node.host, &node.transfer, &node.rack];
    let is_unique = |index: usize| !node.storages[..index].contains(&node.storages[index]);
    let count = node.storages.len();
    if (1..=MAX_STORAGES).contains(&count)
        && (0..count).all(is_unique)
        && texts.iter().all(|text| text.len() <= MAX_TEXT)
    {
        return Ok(());
    }
    Err(Error::BadNode { storages: MAX_STORAGES as u32, text: MAX_TEXT as u32 }.into())
}
