//! Queries for cluster-wide values.

use std::collections::BTreeSet;

use types::{ClusterId, ClusterLevel, InodeId, StorageId, Timestamp};

use crate::model::{DirectoryRow, Rows, TokenKey, TokenKeysRow, Totals, View, ViewError, key};

/// Returns the signing keys for block tokens, oldest first.
pub fn token_keys(view: &dyn View) -> Result<Vec<TokenKey>, ViewError> {
    let row: Option<TokenKeysRow> = view.row(key::TOKEN_KEYS)?;
    Ok(row.unwrap_or_default().keys)
}

/// Returns the cluster level.
pub fn level(view: &dyn View) -> Result<ClusterLevel, ViewError> {
    Ok(view.system()?.map_or(ClusterLevel::FIRST, |system| system.level))
}

/// Returns the group whose members are superusers, if one is set.
pub fn supergroup(view: &dyn View) -> Result<Option<u32>, ViewError> {
    Ok(view.system()?.and_then(|system| system.supergroup))
}

/// Returns the cluster id, or `None` before the cluster is formatted.
pub fn cluster(view: &dyn View) -> Result<Option<ClusterId>, ViewError> {
    Ok(view.system()?.and_then(|system| system.cluster))
}

/// Returns the latest time of any applied command. The leader's clock must not fall behind it.
pub fn time(view: &dyn View) -> Result<Timestamp, ViewError> {
    Ok(view.system()?.map_or(Timestamp::EPOCH, |system| system.time))
}

pub fn totals(view: &dyn View) -> Result<Totals, ViewError> {
    let Some(system) = view.system()? else { return Ok(Totals::default()) };
    let root: DirectoryRow = view.require(&key::directory(InodeId::ROOT))?;
    Ok(Totals {
        blocks: system.blocks,
        files: root.usage.files,
        directories: root.usage.directories,
        bytes: root.usage.bytes,
        raw_bytes: root.usage.raw_bytes,
        sessions: system.sessions,
    })
}

/// Returns the volumes that operators have drained.
pub fn draining_volumes(view: &dyn View) -> Result<BTreeSet<StorageId>, ViewError> {
    view.page(&key::draining_volumes(), usize::MAX)?.iter().map(|(key, _)| key::storage_of(key)).collect()
}
