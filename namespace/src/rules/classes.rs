//! The storage classes of files and blocks, and the time from which the age of a block counts.
//!
//! 1. A block gets the class of the file that it is written into.
//! 2. Sharing or moving a block leaves its class. An explicit change of a file's class also applies to its shared blocks;
//!    otherwise one snapshot would pin the class.
//! 3. A block has a commit time if it was committed at a level with classes. A joined block has the commit time of its
//!    youngest source.
//! 4. From level 5, a block that another file or a snapshot uses keeps its class if the new one would ever request a lower
//!    margin. Making a copy needs only the right to read.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use types::storage_class::ClassId;
use types::{BlockId, ClusterLevel, InodeId, Timestamp};

use crate::model::class::{self, ClassTable};
use crate::model::limits::MAX_OBJECT_EXTENTS;
use crate::model::margin::Margin;
use crate::model::{BlockRow, BlockState, Error, ExtentRow, InodeRow, Outcome, Rows, View, ViewError, codec, key};
use crate::rules::extents;
use crate::rules::home::InodeLocation;
use crate::rules::snapshots::holders;
use crate::rules::transaction::Transaction;

/// The cluster level from which invariant 4 holds.
const PROTECTS_SHARED: ClusterLevel = ClusterLevel::new(5);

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
    ClassChange::new(&txn.rows, vec![row.inode], class, txn.now)?.apply(txn, &extents)?;
    Ok(next)
}

/// Returns the object that a command is about to replace, unless a snapshot may hold it. This must precede the replacement.
pub(crate) fn replaceable(txn: &Transaction<'_>, current: Option<&InodeRow>) -> Result<Option<InodeId>, ViewError> {
    let Some(InodeRow { inode, .. }) = current else { return Ok(None) };
    Ok((!holders::is_held(txn, *inode)?).then_some(*inode))
}

/// Gives all blocks of a new object the class that its request names. `replaced` is the result of [`replaceable`].
pub(crate) fn change_object(
    txn: &mut Transaction<'_>,
    object: InodeId,
    replaced: Option<InodeId>,
    class: ClassId,
) -> Result<(), ViewError> {
    let mut files = vec![object];
    // S3 changes the class of an object by copying it onto itself. The extents of the old one are released only later.
    if let Some(replaced) = replaced
        && txn.rows.get(&key::garbage(replaced))?.is_some()
    {
        files.push(replaced);
    }
    let (extents, _) = extents_from(&txn.rows, object, 0, MAX_OBJECT_EXTENTS)?;
    ClassChange::new(&txn.rows, files, Some(class), txn.now)?.apply(txn, &extents)
}

/// A change of the class of a file's blocks.
pub(crate) struct ClassChange {
    class: Option<ClassId>,
    /// The files whose references do not make a block shared.
    files: Vec<InodeId>,
    /// The bytes of each block that they refer to. They are read only if a page of extents leaves a doubt.
    own_bytes: Option<BTreeMap<BlockId, u64>>,
    classes: ClassTable,
    protects_shared: bool,
    now: Timestamp,
}

impl ClassChange {
    pub(crate) fn new(
        view: &dyn View,
        files: Vec<InodeId>,
        class: Option<ClassId>,
        now: Timestamp,
    ) -> Result<Self, ViewError> {
        let protects_shared = view.system()?.is_some_and(|system| system.level >= PROTECTS_SHARED);
        Ok(Self { class, files, own_bytes: None, classes: ClassTable::load(view)?, protects_shared, now })
    }

    /// Changes the blocks of some extents of the file.
    pub(crate) fn apply(mut self, txn: &mut Transaction<'_>, extents: &[ExtentRow]) -> Result<(), ViewError> {
        for (block, row) in self.pending(&txn.rows, extents)? {
            txn.put_block(block, &BlockRow { class: self.class, ..row });
        }
        Ok(())
    }

    /// Returns the blocks of some extents of the file that have another class and may change it (invariant 4).
    pub(crate) fn pending(
        &mut self,
        view: &dyn View,
        extents: &[ExtentRow],
    ) -> Result<Vec<(BlockId, BlockRow)>, ViewError> {
        let mut pending = Vec::new();
        for (block, bytes) in bytes_by_block(extents) {
            let row: BlockRow = view.require(&key::block(block))?;
            if row.class == self.class {
                continue;
            }
            let is_pinned = self.protects_shared
                && self.lowers_margin(&row)
                && (row.preserved.is_some()
                    || (row.live.get() > bytes && row.live.get() > self.own_bytes(view, block)?));
            pending.extend((!is_pinned).then_some((block, row)));
        }
        Ok(pending)
    }

    /// Returns whether the new class requests a lower margin than that of the block, now or later.
    fn lowers_margin(&self, row: &BlockRow) -> bool {
        let current_age = class::age(row.committed_at, self.now);
        let stages = self.classes.stage_ages(row.class).chain(self.classes.stage_ages(self.class));
        stages.chain([Duration::ZERO]).any(|age| {
            let [old, new] = [row.class, self.class].map(|class| {
                let goal = self.classes.goal_at(class, age.max(current_age));
                Margin::eventual_requirements(row, &goal, row.spread.unwrap_or_default())
            });
            new.most(old) != new
        })
    }

    /// Extents beyond the limit are not counted, so that their blocks look shared and keep their protection.
    fn own_bytes(&mut self, view: &dyn View, block: BlockId) -> Result<u64, ViewError> {
        if self.own_bytes.is_none() {
            let mut extents = Vec::new();
            for file in &self.files {
                extents.extend(extents_from(view, *file, 0, MAX_OBJECT_EXTENTS)?.0);
            }
            self.own_bytes = Some(bytes_by_block(&extents));
        }
        Ok(self.own_bytes.as_ref().and_then(|bytes| bytes.get(&block)).copied().unwrap_or(0))
    }
}

/// Returns the blocks of some extents, each with the number of bytes that they refer to.
pub(crate) fn bytes_by_block(extents: &[ExtentRow]) -> BTreeMap<BlockId, u64> {
    let mut bytes = BTreeMap::new();
    for extent in extents {
        *bytes.entry(extent.block).or_default() += extent.length.get();
    }
    bytes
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
