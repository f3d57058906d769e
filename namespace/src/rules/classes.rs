//! The storage classes of files and blocks, and the time from which the age of a block counts.
//!
//! 1. A block gets the class of the file that it is written into.
//! 2. Sharing or moving a block leaves its class. An explicit change of a file's class also applies to its shared blocks;
//!    otherwise one snapshot would pin the class.
//! 3. A block has a commit time if it was committed at a level with classes. A joined block has the commit time of its
//!    youngest source.

use std::collections::BTreeSet;

use types::storage_class::ClassId;
use types::{BlockId, InodeId, Timestamp};

use crate::model::class::{self, ClassTable};
use crate::model::{BlockRow, BlockState, Error, ExtentRow, InodeRow, Outcome, Rows, View, ViewError, codec, key};
use crate::rules::extents;
use crate::rules::home::InodeLocation;
use crate::rules::transaction::Transaction;

/// Refuses a class that is not defined.
pub(crate) fn check(view: &dyn View, class: Option<ClassId>) -> Outcome<()> {
    let Some(class) = class else { return Ok(()) };
    Ok(ClassTable::load(view)?.check(class).map_err(Error::from)?)
}

/// Makes a block committed, and starts its age (invariant 3). The caller stores the row.
pub(crate) fn mark_committed(txn: &Transaction<'_>, row: &mut BlockRow) {
    row.state = BlockState::Committed;
    row.committed_at = (txn.level() >= class::SINCE).then_some(txn.now);
}

/// Returns the latest commit time of the blocks, ignoring missing blocks.
pub fn latest_commit(
    view: &dyn View,
    blocks: impl IntoIterator<Item = BlockId>,
) -> Result<Option<Timestamp>, ViewError> {
    let mut latest = None;
    for block in blocks.into_iter().collect::<BTreeSet<_>>() {
        latest = latest.max(view.block(block)?.and_then(|row| row.committed_at));
    }
    Ok(latest)
}

/// Changes the class of a file or a noncurrent version, and of the blocks of at most `limit` extents from `offset` on. Returns
/// the offset at which to continue, if extents remain. The caller checks the rights and the class.
pub(crate) fn change_file(
    txn: &mut Transaction<'_>,
    (home, row): (&InodeLocation, &mut InodeRow),
    class: Option<ClassId>,
    (offset, limit): (u64, usize),
) -> Result<Option<u64>, ViewError> {
    let file = row.require_file_mut()?;
    if file.class != class {
        (file.class, file.ctime) = (class, txn.now);
        home.put(txn, row);
    }
    let (extents, next) = extents_from(&txn.rows, row.inode, offset, limit)?;
    change_blocks(txn, extents.iter().map(|extent| extent.block), class)?;
    Ok(next)
}

/// Changes the class of blocks.
pub(crate) fn change_blocks(
    txn: &mut Transaction<'_>,
    blocks: impl IntoIterator<Item = BlockId>,
    class: Option<ClassId>,
) -> Result<(), ViewError> {
    for block in blocks {
        let row: BlockRow = txn.rows.require(&key::block(block))?;
        if row.class != class {
            txn.put_block(block, &BlockRow { class, ..row });
        }
    }
    Ok(())
}

/// Returns at most `limit` whole extents that end behind `offset`, and the offset of the next one. An open block counts, too.
pub(crate) fn extents_from(
    view: &dyn View,
    inode: InodeId,
    offset: u64,
    limit: usize,
) -> Result<(Vec<ExtentRow>, Option<u64>), ViewError> {
    // A compaction between two steps may have joined extents on both sides of the offset.
    let reaching = extents::before(view, inode, offset)?.filter(|(start, extent)| start + extent.length.get() > offset);
    let from = key::extent(inode, reaching.map_or(offset, |(start, _)| start));
    let mut page = view.page(&key::KeyRange { from, ..key::extents(inode) }, limit + 1)?;
    let next = if page.len() > limit { page.pop() } else { None };
    let found = page.iter().map(|(key, value)| codec::decode(key, value)).collect::<Result<_, _>>()?;
    Ok((found, next.map(|(key, _)| key::offset_of(&key)).transpose()?))
}
