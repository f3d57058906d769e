//! Maintains the index from volumes to their blocks (invariant 16).
//!
//! No command writes the index itself. It is derived from the changes of block rows, in one pass at the end of every command.

use std::collections::BTreeMap;

use types::{BlockId, ClusterLevel, StorageId};

use crate::model::codec::{self, EMPTY};
use crate::model::system::IndexCoverage;
use crate::model::{BlockRow, Overlay, RowWrite, Rows, ViewError, key, rows};
use crate::rules::transaction::Transaction;
use crate::rules::volume_owners;

/// The cluster level from which the index is built.
pub const SINCE: ClusterLevel = ClusterLevel::new(4);

/// Adds the changes of the index that follow from the rows of blocks and datanodes in an overlay.
pub(crate) fn follow_writes(rows: &mut Overlay<'_>, coverage: Option<IndexCoverage>) -> Result<(), ViewError> {
    let Some(coverage) = coverage else { return Ok(()) };
    volume_owners::follow_writes(rows)?;
    let mut changes = IndexChanges::default();
    for (key, value) in rows.writes_of(b'b') {
        let block = key::block_of(key)?;
        if coverage.contains(block) {
            let old: Option<BlockRow> = rows.base().row(key)?;
            let new: Option<BlockRow> = value.map(|value| codec::decode(key, value)).transpose()?;
            changes.add(block, old.as_ref(), new.as_ref());
        }
    }
    changes.write(rows)
}

/// Indexes up to `limit` more blocks, and returns whether others remain. The transaction must not write blocks.
pub(crate) fn extend(txn: &mut Transaction<'_>, limit: usize) -> Result<bool, ViewError> {
    let range = match txn.system.replica_index {
        None => {
            let owners = rows::nodes(&txn.rows)?.iter().flat_map(volume_owners::rows_of).collect();
            txn.rows.absorb(owners);
            key::blocks()
        }
        Some(IndexCoverage { until: Some(last) }) => key::blocks().after(key::block(last)),
        Some(IndexCoverage { until: None }) => return Ok(false),
    };
    let page = txn.rows.page(&range, limit)?;
    let mut changes = IndexChanges::default();
    let mut until = None;
    for (key, value) in &page {
        let block = key::block_of(key)?;
        changes.add(block, None, Some(&codec::decode(key, value)?));
        until = (page.len() == limit).then_some(block);
    }
    changes.write(&mut txn.rows)?;
    txn.system.replica_index = Some(IndexCoverage { until });
    // A command that writes no other row would not store this one.
    txn.rows.put(key::SYSTEM.to_vec(), codec::encode(&txn.system));
    Ok(until.is_some())
}

#[derive(Default)]
struct IndexChanges {
    replicas: Vec<RowWrite>,
    bytes: BTreeMap<StorageId, i64>,
}

impl IndexChanges {
    fn add(&mut self, block: BlockId, old: Option<&BlockRow>, new: Option<&BlockRow>) {
        for (row, other, sign) in [(old, new, -1), (new, old, 1)] {
            let Some(row) = row else { continue };
            for storage in row.volumes() {
                *self.bytes.entry(storage).or_default() += sign * row.committed_bytes().cast_signed();
                if other.is_none_or(|other| other.volumes().all(|volume| volume != storage)) {
                    let value = (sign > 0).then(|| EMPTY.to_vec());
                    self.replicas.push(RowWrite { key: key::indexed_replica(storage, block), value });
                }
            }
        }
    }

    fn write(self, rows: &mut Overlay<'_>) -> Result<(), ViewError> {
        rows.absorb(self.replicas);
        for (storage, change) in self.bytes.into_iter().filter(|(_, change)| *change != 0) {
            let key = key::volume_bytes(storage);
            match rows.row::<u64>(&key)?.unwrap_or(0).saturating_add_signed(change) {
                0 => rows.remove(key),
                bytes => rows.put(key, codec::encode(&bytes)),
            }
        }
        Ok(())
    }
}
