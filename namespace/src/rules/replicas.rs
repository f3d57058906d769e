//! Helpers for the good, damaged, former and leaving replicas of a block.

use types::{BlockId, GenStamp, StorageId};

use crate::model::{BlockLocation, BlockRow, BlockState, Error, Outcome, Rows};
use crate::rules::transaction::Transaction;

/// Returns the row of a block. Fails unless it is committed at `generation`.
pub(crate) fn committed(txn: &Transaction<'_>, block: BlockId, generation: GenStamp) -> Outcome<BlockRow> {
    let row = txn.rows.block(block)?.ok_or(Error::NoSuchBlock { block })?;
    if row.generation != generation {
        return Err(Error::StaleGeneration { block, given: generation, current: row.generation }.into());
    }
    match row.state {
        BlockState::Committed => Ok(row),
        BlockState::Writing | BlockState::Pending => Err(Error::BlockOpen { block }.into()),
    }
}

/// Removes the replica on a storage from a list, and returns it.
pub(crate) fn take(list: &mut Vec<BlockLocation>, storage: StorageId) -> Option<BlockLocation> {
    let index = list.iter().position(|location| location.storage == storage)?;
    Some(list.remove(index))
}

/// Schedules the deletion of damaged replicas once enough good ones exist.
pub(crate) fn drop_bad_if_enough(txn: &mut Transaction<'_>, block: BlockId, row: &mut BlockRow) {
    if row.missing() == 0 && row.is_readable() {
        let bad = std::mem::take(&mut row.bad);
        txn.discard_replicas(block, row, row.generation, bad);
    }
}

/// Disposes of the replicas that the writer or the recovery of an open block has left out. They are kept as former replicas if the block
/// has acknowledged bytes (invariant 19), and deleted up to the generation of `row` otherwise.
pub(crate) fn leave_out(
    txn: &mut Transaction<'_>,
    (block, row): (BlockId, &mut BlockRow),
    left_out: Vec<BlockLocation>,
    is_acknowledged: bool,
) {
    if !is_acknowledged || txn.level() < BlockRow::KEEPS_FORMER {
        txn.discard_replicas(block, row, row.generation, left_out);
    } else if !left_out.is_empty() {
        row.former.get_or_insert_default().extend(left_out);
    }
}
