//! The rows that lead from a volume to its datanode. They exist from the first step of the replica index on.

use std::collections::BTreeSet;

use types::NodeId;

use crate::model::{NodeRow, Overlay, RowWrite, Rows, ViewError, codec, key, rows};
use crate::rules::transaction::Transaction;

/// Returns the rows for the volumes of a datanode.
pub(crate) fn rows_of(node: &NodeRow) -> impl Iterator<Item = RowWrite> {
    node.storages
        .iter()
        .map(|storage| RowWrite { key: key::volume_owner(*storage), value: Some(codec::encode(&node.id)) })
}

/// Adds the changes that follow from the rows of datanodes in an overlay.
pub(super) fn follow_writes(rows: &mut Overlay<'_>) -> Result<(), ViewError> {
    let mut removed = Vec::new();
    let mut added = Vec::new();
    for (key, value) in rows.writes_of(b'N') {
        let old: Option<NodeRow> = rows.base().row(key)?;
        let new: Option<NodeRow> = value.map(|value| codec::decode(key, value)).transpose()?;
        removed.extend(old.iter().flat_map(rows_of).map(|row| RowWrite { value: None, ..row }));
        added.extend(new.iter().flat_map(rows_of));
    }
    // In this order, a volume that stays keeps its row.
    rows.absorb(removed);
    rows.absorb(added);
    Ok(())
}

/// Returns the datanodes that have the id or a volume of `node`, by id. Without the rows of the owners, it returns all datanodes.
pub(crate) fn related_nodes(txn: &Transaction<'_>, node: &NodeRow) -> Result<Vec<NodeRow>, ViewError> {
    if txn.system.replica_index.is_none() {
        return rows::nodes(&txn.rows);
    }
    let mut ids = BTreeSet::from([node.id]);
    for storage in &node.storages {
        ids.extend(txn.rows.row::<NodeId>(&key::volume_owner(*storage))?);
    }
    ids.into_iter().filter_map(|id| txn.rows.row(&key::node(id)).transpose()).collect()
}
