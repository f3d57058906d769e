//! Finds the snapshots that hold blocks.

use std::collections::{BTreeMap, BTreeSet};

use types::{BlockId, InodeId, SNAPSHOT_DIRECTORY, SnapshotId};

use crate::model::{PreservedRow, QueryError, Rows, View, ViewError, codec, key};
use crate::queries::snapshots::path_in_snapshot;
use crate::rules::access::AccessContext;
use crate::rules::resolve;
use crate::rules::snapshots::view::SnapshotView;
use crate::rules::snapshots::{self, preserve};

/// Preserved extents that are read at a time.
const PAGE: usize = 1000;

/// Returns the path of a file in a snapshot for each of these blocks that one holds. It reads the preserved extents of all snapshots.
pub fn paths_in_snapshots(
    view: &dyn View,
    blocks: &BTreeSet<BlockId>,
) -> Result<BTreeMap<BlockId, Vec<u8>>, ViewError> {
    let mut paths = BTreeMap::new();
    for (settings, _) in view.page(&key::all_snapshot_settings(), usize::MAX)? {
        let directory = InodeId::new(key::number_of(&settings)?);
        let mut range = key::preserved_extents(directory);
        while paths.len() < blocks.len() {
            let page = view.page(&range, PAGE)?;
            let Some((last, _)) = page.last() else { break };
            range = range.after(last.clone());
            for (key, value) in &page {
                let (extent, snapshot) = key::preserved_of(key)?;
                let block = preserve::block_of(extent, &codec::decode::<PreservedRow>(key, value)?)?;
                let Some(block) = block.filter(|block| blocks.contains(block) && !paths.contains_key(block)) else {
                    continue;
                };
                match path(view, (directory, snapshot), key::owner_of(extent)?) {
                    Ok(path) => drop(paths.insert(block, path)),
                    // The snapshot is being deleted.
                    Err(QueryError::Refused(_)) => {}
                    Err(QueryError::View(error)) => return Err(error),
                }
            }
        }
    }
    Ok(paths)
}

fn path(view: &dyn View, (directory, snapshot): (InodeId, SnapshotId), file: InodeId) -> Result<Vec<u8>, QueryError> {
    let name = snapshots::require(view, directory, snapshot)?.snapshot.name;
    let past = SnapshotView::open(view, AccessContext::SYSTEM, directory, snapshot)?;
    let inside = path_in_snapshot(&past, AccessContext::SYSTEM, file)?;
    let top = resolve::path_to(view, directory)?.unwrap_or_default();
    let parts = [
        top.strip_suffix(b"/").unwrap_or(&top),
        SNAPSHOT_DIRECTORY.as_bytes(),
        name.as_bytes(),
        inside.strip_prefix(b"/").unwrap_or(&inside),
    ];
    Ok(parts.join(&b'/'))
}
