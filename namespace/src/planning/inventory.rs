//! Compares the inventory of a volume with the replicas that the state lists for it.
//!
//! The order of reads matters: first the state, then the volume, then again the row of each block that differs. A
//! replica is complete before it is listed, so a listed one must be on the disk. A block has a row before any datanode
//! learns of it and ids are never reused, so a replica whose block has no row at the end is not needed.
//!
//! 1. No listed replica is dropped, and none of a block that is being written.
//! 2. No replica is dropped while its block has too few good replicas on live datanodes.
//! 3. A replica counts as lost or damaged only after its datanode has rechecked it.
//! 4. Replicas of inodes that this state never allocated are left alone.

use std::collections::BTreeMap;
use std::ops::Bound;

use types::inventory::Stored;
use types::{BlockId, ByteSize, GenStamp, StorageId};

use crate::model::{BlockRow, BlockState};
use crate::planning::availability;
use crate::planning::repair::{self, ClusterFacts};

/// The replica that the state expects on one volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExpectedState {
    /// There is a complete replica, good or known to be bad.
    Kept { generation: GenStamp, length: ByteSize, bad: bool },
    /// A replica up to this generation is scheduled for deletion.
    Leaving { generation: GenStamp },
}

/// Part of a listing of a volume, in the order of the block ids.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InventorySlice {
    /// The exclusive start of the covered range, or `None` for the beginning.
    pub after: Option<BlockId>,
    pub stored: Vec<Stored>,
    /// The inclusive end of the covered range, or `None` if it extends to the end.
    pub until: Option<BlockId>,
}

/// The result of looking up a block in the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExpectedReplica<'a> {
    Row(&'a BlockRow),
    /// The row is from a backup. The block may have moved since, so that none of the listed replicas exists.
    Restored(&'a BlockRow),
    /// The inode number was allocated, and the block has been deleted.
    Removed,
    /// The inode number was never allocated, so the block belongs to a state that this one does not know.
    NeverAllocated,
}

/// A mismatch between disk and state, to be resolved with the current row of the block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Difference {
    /// The state lists a replica that the volume does not.
    Missing(BlockId),
    /// The volume has a replica that is unlisted, or differs in generation or length.
    Unexpected(Stored),
    /// The volume has an unfinished replica without a writer.
    Abandoned { block: BlockId, generation: GenStamp },
    /// The volume has a damaged replica. If its header is unusable, it appears in no digest and no listing.
    Damaged { block: BlockId, generation: GenStamp },
}

impl Difference {
    pub fn block(&self) -> BlockId {
        match self {
            Self::Missing(block)
            | Self::Unexpected(Stored { block, .. })
            | Self::Abandoned { block, .. }
            | Self::Damaged { block, .. } => *block,
        }
    }
}

/// The action to take for a mismatch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InventoryVerdict {
    /// No action is needed until the disk or the state changes.
    Leave,
    /// Retry later, even if neither side changes: the block is being written or under-replicated, or the replica is
    /// being deleted.
    Wait,
    /// Order the datanode to find and fully verify the listed replica.
    Check { generation: GenStamp, length: ByteSize },
    /// The block can use this replica. Verify it fully, and then list it.
    Adopt,
    /// List the replica as damaged. Its block has no good replica, so its intact chunks may be the last.
    AdoptDamaged,
    /// Delete the replica, which is not needed.
    Drop,
}

/// Returns the differences between a page and `expected`, the state of one volume for the blocks of one digest range.
pub fn compare(expected: &BTreeMap<BlockId, ExpectedState>, page: &InventorySlice) -> Vec<Difference> {
    let mut differences = Vec::new();
    let mut replicas_on_disk: BTreeMap<BlockId, &Stored> = BTreeMap::new();
    for replica in &page.stored {
        replicas_on_disk.insert(replica.block, replica);
        let is_match = match expected.get(&replica.block) {
            // A damaged replica may have any length.
            Some(ExpectedState::Kept { generation, bad: true, .. }) => *generation == replica.generation,
            Some(ExpectedState::Kept { generation, length, bad: false }) => {
                (*generation, *length) == (replica.generation, replica.length)
            }
            Some(ExpectedState::Leaving { generation }) => replica.generation <= *generation,
            None => false,
        };
        if !is_match {
            differences.push(Difference::Unexpected(*replica));
        }
    }
    let from = page.after.map_or(Bound::Unbounded, Bound::Excluded);
    let to = page.until.map_or(Bound::Unbounded, Bound::Included);
    if page.until.is_some_and(|until| page.after.is_some_and(|after| until <= after)) {
        // The range is empty.
        return differences;
    }
    for (block, expected) in expected.range((from, to)) {
        let is_kept = matches!(expected, ExpectedState::Kept { bad: false, .. });
        if is_kept && !replicas_on_disk.contains_key(block) {
            differences.push(Difference::Missing(*block));
        }
    }
    differences
}

/// Decides what to do about a difference. `expected` must have been read after the volume was listed.
pub fn judge(
    expected: ExpectedReplica<'_>,
    storage: StorageId,
    difference: &Difference,
    facts: &ClusterFacts,
) -> InventoryVerdict {
    match (expected, difference) {
        (ExpectedReplica::Row(row) | ExpectedReplica::Restored(row), Difference::Missing(_)) => {
            judge_missing(row, storage)
        }
        (ExpectedReplica::Row(row), Difference::Unexpected(stored)) => judge_unexpected(row, storage, stored, facts),
        (ExpectedReplica::Restored(row), Difference::Unexpected(stored)) => {
            match judge_unexpected(row, storage, stored, facts) {
                // Repair reads the listed replicas before it removes one.
                InventoryVerdict::Drop if matches_row(row, stored) => InventoryVerdict::Adopt,
                verdict => verdict,
            }
        }
        (ExpectedReplica::Row(row) | ExpectedReplica::Restored(row), Difference::Damaged { generation, .. })
            if (*generation, row.state) == (row.generation, BlockState::Committed)
                && !row.is_listed_on(storage)
                && repair::health(row, facts).missing() =>
        {
            InventoryVerdict::AdoptDamaged
        }
        // The listed replicas may not exist, so the intact chunks of this one may be the last.
        (ExpectedReplica::Restored(row), Difference::Damaged { generation, .. }) if *generation == row.generation => {
            InventoryVerdict::Wait
        }
        (
            ExpectedReplica::Row(row) | ExpectedReplica::Restored(row),
            Difference::Abandoned { generation, .. } | Difference::Damaged { generation, .. },
        ) => judge_unusable(row, storage, *generation, facts),
        (
            ExpectedReplica::Removed,
            Difference::Unexpected(_) | Difference::Abandoned { .. } | Difference::Damaged { .. },
        ) => InventoryVerdict::Drop,
        // Unknown inodes are left alone (invariant 4).
        (ExpectedReplica::NeverAllocated, _) | (ExpectedReplica::Removed, Difference::Missing(_)) => {
            InventoryVerdict::Leave
        }
    }
}

fn contains_storage(list: &[crate::model::block::BlockLocation], storage: StorageId) -> bool {
    list.iter().any(|location| location.storage == storage)
}

fn matches_row(row: &BlockRow, stored: &Stored) -> bool {
    (stored.generation, stored.length) == (row.generation, row.length)
}

fn needs_replicas(row: &BlockRow, facts: &ClusterFacts) -> bool {
    repair::health(row, facts).short() || availability::dependable(row, facts).count() < facts.copies(row)
}

fn judge_missing(row: &BlockRow, storage: StorageId) -> InventoryVerdict {
    if row.state == BlockState::Committed && contains_storage(&row.replicas, storage) {
        InventoryVerdict::Check { generation: row.generation, length: row.length }
    } else {
        InventoryVerdict::Wait
    }
}

fn judge_unexpected(row: &BlockRow, storage: StorageId, stored: &Stored, facts: &ClusterFacts) -> InventoryVerdict {
    // Open blocks and leaving replicas are not touched (invariant 1).
    if row.state != BlockState::Committed || contains_storage(&row.leaving, storage) {
        return InventoryVerdict::Wait;
    }
    if contains_storage(&row.bad, storage) {
        return InventoryVerdict::Leave;
    }
    let is_match = matches_row(row, stored);
    if contains_storage(&row.replicas, storage) {
        return if is_match { InventoryVerdict::Leave } else { judge_missing(row, storage) };
    }
    // A former replica that matches was completed under an earlier leader. Repair handles the others.
    if contains_storage(row.former(), storage) {
        return if is_match { InventoryVerdict::Adopt } else { InventoryVerdict::Wait };
    }
    // Until the block is fully replicated, any replica may still be needed (invariant 2).
    if needs_replicas(row, facts) {
        return if is_match { InventoryVerdict::Adopt } else { InventoryVerdict::Wait };
    }
    // A coded block has one listed replica, which repair reads before it removes this one.
    if row.stripe.is_some() && is_match {
        return InventoryVerdict::Adopt;
    }
    // A generation newer than the row's comes from a state that this one does not know.
    if stored.generation <= row.generation { InventoryVerdict::Drop } else { InventoryVerdict::Wait }
}

/// Decides about an unfinished or damaged replica. A block that is complete elsewhere does not need it.
fn judge_unusable(row: &BlockRow, storage: StorageId, generation: GenStamp, facts: &ClusterFacts) -> InventoryVerdict {
    let is_listed = row.is_listed_on(storage);
    // Only an unlisted replica of a fully replicated block is dropped (invariants 1 and 2).
    let is_fully_replicated = row.state == BlockState::Committed && !needs_replicas(row, facts);
    if is_fully_replicated && !is_listed && generation <= row.generation {
        InventoryVerdict::Drop
    } else {
        InventoryVerdict::Wait
    }
}

#[cfg(test)]
mod tests;
