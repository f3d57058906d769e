//! The rules that do not apply in the target of a mirror.

use types::InodeId;

use crate::model::{Rows, SnapshotSettings, Standby, View, ViewError, key};

/// Returns the nearest standby at or above a directory.
fn nearest(view: &dyn View, directory: InodeId) -> Result<Option<(InodeId, Standby)>, ViewError> {
    let mut at = directory;
    while let Some(row) = view.directory(at)? {
        if row.protection().allows_snapshots
            && let Some(standby) = view.require::<SnapshotSettings>(&key::snapshot_settings(at))?.standby
        {
            return Ok(Some((at, standby)));
        }
        at = row.parent;
    }
    Ok(None)
}

/// Returns whether a directory is a standby or lies in one. Its time to live and its lifecycle rules then remove nothing.
pub(crate) fn contains(view: &dyn View, directory: InodeId) -> Result<bool, ViewError> {
    Ok(nearest(view, directory)?.is_some())
}

/// Returns whether a round may exceed the quota of a directory. It needs room for two states, and the source may exceed its own quota.
pub(crate) fn suspends_quota(view: &dyn View, directory: InodeId) -> Result<bool, ViewError> {
    let suspends = |(top, standby): (InodeId, Standby)| {
        standby.is_receiving && standby.exceeds_quotas && !(top == directory && standby.has_own_quota)
    };
    Ok(nearest(view, directory)?.is_some_and(suspends))
}
