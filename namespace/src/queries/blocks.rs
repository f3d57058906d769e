//! Blocks, extents and replicas of the whole cluster.

use types::{BlockId, ByteSize, InodeId, StorageId, Timestamp};

use crate::model::codec::{self, EMPTY};
use crate::model::stripe::{ProtectedData, Stripe};
use crate::model::{BlockRow, DeletedReplica, ExtentRow, JoinedExtent, RemovalRow, Rows, View, ViewError, key};

/// Returns at most `limit` blocks with ids greater than `after`, in id order.
pub fn blocks(view: &dyn View, after: Option<BlockId>, limit: usize) -> Result<Vec<(BlockId, BlockRow)>, ViewError> {
    let mut range = key::blocks();
    if let Some(after) = after {
        range = range.after(key::block(after));
    }
    let rows = view.page(&range, limit)?;
    rows.into_iter().map(|(key, value)| Ok((key::block_of(&key)?, codec::decode(&key, &value)?))).collect()
}

/// Returns the blocks and stripes that follow `after`, until about `limit` rows are read, and the position from which to continue. A stripe
/// stands in the place of its first parity block.
pub fn protected_data(
    view: &dyn View,
    after: Option<BlockId>,
    limit: usize,
) -> Result<(Vec<ProtectedData>, Option<BlockId>), ViewError> {
    let page = blocks(view, after, limit)?;
    let mut items = Vec::new();
    let mut rows_read = 0;
    for (block, row) in page {
        rows_read += 1;
        match row.stripe {
            None => items.push(ProtectedData::Block(block, row)),
            Some(id) if block == id.parity_block(0) => {
                let stripe = Stripe::load(view, id)?;
                rows_read += stripe.iter().flat_map(Stripe::members).count();
                items.extend(stripe.map(ProtectedData::Stripe));
            }
            Some(_) => {}
        }
        if rows_read >= limit {
            return Ok((items, Some(block)));
        }
    }
    Ok((items, None))
}

/// Returns at most `limit` extents of all files after the position `after`, sorted by inode and offset.
pub fn all_extents(
    view: &dyn View,
    after: Option<(InodeId, u64)>,
    limit: usize,
) -> Result<Vec<(InodeId, JoinedExtent)>, ViewError> {
    extents_in(view, key::all_extents(), after, limit)
}

/// Returns the part of [`all_extents`] that belongs to one file.
pub fn extents_of_file(
    view: &dyn View,
    file: InodeId,
    after: Option<(InodeId, u64)>,
    limit: usize,
) -> Result<Vec<(InodeId, JoinedExtent)>, ViewError> {
    extents_in(view, key::extents(file), after, limit)
}

fn extents_in(
    view: &dyn View,
    mut range: key::KeyRange,
    after: Option<(InodeId, u64)>,
    limit: usize,
) -> Result<Vec<(InodeId, JoinedExtent)>, ViewError> {
    if let Some((inode, offset)) = after {
        range = range.after(key::extent(inode, offset));
    }
    let decode_extent = |(key, value): (Vec<u8>, Vec<u8>)| {
        let ExtentRow { block, length, block_offset } = codec::decode(&key, &value)?;
        Ok((key::owner_of(&key)?, JoinedExtent { offset: key::offset_of(&key)?, length, block, block_offset }))
    };
    view.page(&range, limit)?.into_iter().map(decode_extent).collect()
}

pub fn block(view: &dyn View, block: BlockId) -> Result<Option<BlockRow>, ViewError> {
    view.block(block)
}

/// Returns whether this inode number has ever been allocated.
pub fn was_allocated(view: &dyn View, inode: InodeId) -> Result<bool, ViewError> {
    Ok(view.system()?.is_some_and(|system| inode < system.next_inode))
}

/// Returns at most `limit` replicas of a storage whose deletion is due at `now`, most overdue first.
pub fn due_deletes(
    view: &dyn View,
    storage: StorageId,
    now: Timestamp,
    limit: usize,
) -> Result<Vec<DeletedReplica>, ViewError> {
    view.page(&key::removals_due(storage, now), limit)?.iter().map(|(key, _)| key::removal_of(key)).collect()
}

/// Returns at most `limit` scheduled deletions of a storage that follow `after`, in order of due time.
pub fn removals(
    view: &dyn View,
    storage: StorageId,
    after: Option<&DeletedReplica>,
    limit: usize,
) -> Result<Vec<DeletedReplica>, ViewError> {
    let removals = removals_with_lengths(view, storage, after, limit)?;
    Ok(removals.into_iter().map(|(replica, _)| replica).collect())
}

/// Like [`removals`], but with the length of each replica. The length is zero for orphans, and for removals scheduled
/// below level 2.
pub fn removals_with_lengths(
    view: &dyn View,
    storage: StorageId,
    after: Option<&DeletedReplica>,
    limit: usize,
) -> Result<Vec<(DeletedReplica, ByteSize)>, ViewError> {
    let mut range = key::removals(storage);
    if let Some(after) = after {
        range = range.after(key::removal(storage, after));
    }
    let length = |key: &[u8], value: &[u8]| match value == EMPTY {
        true => Ok(ByteSize::ZERO),
        false => codec::decode(key, value).map(|row: RemovalRow| row.length),
    };
    let page = view.page(&range, limit)?;
    page.iter().map(|(key, value)| Ok((key::removal_of(key)?, length(key, value)?))).collect()
}

/// Returns whether there is garbage for `GcStep` to free.
pub fn garbage_pending(view: &dyn View) -> Result<bool, ViewError> {
    Ok(!view.page(&key::all_garbage(), 1)?.is_empty())
}

/// Returns the first volume after `after` that has replicas to delete at some time.
pub fn next_volume_with_removals(view: &dyn View, after: Option<StorageId>) -> Result<Option<StorageId>, ViewError> {
    let mut range = key::all_removals();
    if let Some(after) = after {
        range.from = key::removals(after).to;
    }
    view.page(&range, 1)?.first().map(|(key, _)| key::storage_of_removal(key)).transpose()
}
