//! The snapshots of directories, and the space that they hold.

use types::{InodeId, SnapshotId, Timestamp};

use crate::model::snapshot::SnapshotTotals;
use crate::model::{
    Attributes, BlockRow, PathRef, PreservedRow, QueryError, Right, Rows, SnapshotSettings, TreeSnapshot, View,
    ViewError, codec, key, path, rows,
};
use crate::queries::files;
use crate::rules::access::AccessContext;
use crate::rules::resolve;
use crate::rules::snapshots::release::HeirFinder;
use crate::rules::snapshots::view::SnapshotView;
use crate::rules::snapshots::{self, preserve};

/// Directories in one answer.
const DIRECTORY_PAGE: usize = 256;
/// The work of one answer about space: preserved extents, plus the snapshots that were searched for them.
const SPACE_PAGE: usize = 4096;
/// The names of one inode in one answer.
const NAME_PAGE: usize = if cfg!(test) { 2 } else { 1000 };

/// A directory that allows snapshots.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirectorySnapshots {
    pub attributes: Attributes,
    /// The current path of the directory.
    pub path: Vec<u8>,
    pub settings: SnapshotSettings,
    /// The snapshots that the query selects, oldest first.
    pub snapshots: Vec<TreeSnapshot>,
}

/// Returns a directory with all of its snapshots, or with the one of a name. Returns `None` if it does not allow snapshots.
pub fn snapshot_directory(
    view: &dyn View,
    caller: AccessContext<'_>,
    place: &PathRef,
    name: Option<&str>,
) -> Result<Option<DirectorySnapshots>, QueryError> {
    let row = snapshots::find_directory(view, caller, place)?;
    caller.check(&row, Right::Search, || path::show(place))?;
    let Some(settings) = view.row(&key::snapshot_settings(row.inode))? else { return Ok(None) };
    let rows = match name {
        Some(name) => snapshots::named(view, row.inode, name)?.into_iter().collect(),
        None => snapshots::all(view, row.inode)?,
    };
    let attributes = files::attributes(view, &row)?;
    let path = resolve::path_to(view, row.inode)?.unwrap_or_default();
    Ok(Some(DirectorySnapshots {
        attributes,
        path,
        settings,
        snapshots: rows.into_iter().map(|row| row.snapshot).collect(),
    }))
}

/// Returns a page of the directories that allow snapshots and that the caller may search, and the inode after which the next page
/// begins. Each has only the newest snapshot that a mirror has taken.
pub fn snapshot_directories(
    view: &dyn View,
    caller: AccessContext<'_>,
    after: InodeId,
) -> Result<(Vec<DirectorySnapshots>, Option<InodeId>), ViewError> {
    let page = view.page(&key::all_snapshot_settings().after(key::snapshot_settings(after)), DIRECTORY_PAGE)?;
    let mut found = Vec::new();
    let mut last = None;
    for (key, value) in &page {
        let place = PathRef { base: *last.insert(key::owner_of(key)?), path: Vec::new() };
        let name = codec::decode::<SnapshotSettings>(key, value)?.mirrored.unwrap_or_default();
        match snapshot_directory(view, caller, &place, Some(&name)) {
            Ok(directory) => found.extend(directory),
            Err(QueryError::Refused(_)) => {}
            Err(QueryError::View(error)) => return Err(error),
        }
    }
    Ok((found, last.filter(|_| page.len() == DIRECTORY_PAGE)))
}

/// Returns the directories and intervals of the schedules that are due. Those in the trash, or in a round of a mirror, are suspended.
pub fn due_snapshots(view: &dyn View, now: Timestamp) -> Result<Vec<(InodeId, u64)>, ViewError> {
    let mut due = Vec::new();
    for (key, value) in view.page(&key::all_snapshot_settings(), usize::MAX)? {
        let directory = key::owner_of(&key)?;
        let settings: SnapshotSettings = codec::decode(&key, &value)?;
        for schedule in settings.schedules.iter().filter(|schedule| schedule.next <= now && !settings.is_receiving()) {
            if resolve::is_attached(view, directory)? {
                due.push((directory, schedule.every_nanos));
            }
        }
    }
    Ok(due)
}

/// Returns the totals of all snapshots.
pub fn snapshot_totals(view: &dyn View) -> Result<SnapshotTotals, ViewError> {
    Ok(view.system()?.and_then(|system| system.snapshots).unwrap_or_default())
}

/// The space of one page of the extents that a snapshot preserves. A block counts in equal parts for all extents that are preserved in it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SnapshotSpace {
    /// The bytes of all replicas that no present file uses.
    pub held: u64,
    /// The part of `held` that no older snapshot needs.
    pub exclusive: u64,
    /// The position after which the next page begins, if there is one.
    pub resume: Option<Vec<u8>>,
}

/// Returns the space of the next page of a snapshot. `after` is empty for the first page.
pub fn snapshot_space(
    view: &dyn View,
    caller: AccessContext<'_>,
    (directory, snapshot): (InodeId, SnapshotId),
    after: &[u8],
) -> Result<SnapshotSpace, QueryError> {
    SnapshotView::open(view, caller, directory, snapshot)?;
    let range = key::snapshot_index_with(snapshot, b"e").after(key::snapshot_index(snapshot, after));
    let mut space = SnapshotSpace::default();
    let mut heirs = HeirFinder::new(directory, snapshot);
    for (read, (index_key, _)) in (1..).zip(view.page(&range, SPACE_PAGE)?) {
        let key = key::indexed_key(&index_key)?;
        let row: PreservedRow = view.require(&key::preserved(directory, key, snapshot))?;
        if let Some(block) = preserve::block_of(key, &row)? {
            let block: BlockRow = view.require(&key::block(block))?;
            let share = block.snapshot_bytes() / block.preserved.map_or(1, |preserved| preserved.count.max(1));
            space.held += share;
            if share > 0 && heirs.of_row(view, key)?.is_none() {
                space.exclusive += share;
            }
        }
        if read + heirs.searched >= SPACE_PAGE {
            space.resume = Some(key.to_vec());
            break;
        }
    }
    Ok(space)
}

/// Returns the path of an inode in a snapshot, relative to its directory.
pub fn path_in_snapshot(
    view: &SnapshotView<'_>,
    caller: AccessContext<'_>,
    inode: InodeId,
) -> Result<Vec<u8>, QueryError> {
    let (slot, _) = resolve::find(view, caller, &PathRef { base: inode, path: Vec::new() })?;
    Ok(if slot.is_root() { Vec::new() } else { view.relative_path(&slot)? })
}

/// A page of the names that an inode has in a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InodeNames {
    /// The directory and the name of each entry.
    pub names: Vec<(InodeId, Vec<u8>)>,
    /// The number of names in the snapshot. The link count includes those outside.
    pub total: u32,
}

/// Returns the names of an inode in a snapshot, except for the first `skip`.
pub fn names_in_snapshot(
    view: &SnapshotView<'_>,
    caller: AccessContext<'_>,
    inode: InodeId,
    skip: u32,
) -> Result<InodeNames, QueryError> {
    let (slot, row) = resolve::find(view, caller, &PathRef { base: inode, path: Vec::new() })?;
    let candidates = if row.names.is_some() { rows::names_of(view, inode)? } else { vec![slot] };
    let mut found = InodeNames { names: Vec::new(), total: 0 };
    for slot in candidates {
        if view.with_history().has_name(inode, &slot)? {
            if found.total >= skip && found.names.len() < NAME_PAGE {
                view.check_visible(caller, &slot)?;
                found.names.push((slot.directory, slot.name));
            }
            found.total += 1;
        }
    }
    Ok(found)
}
