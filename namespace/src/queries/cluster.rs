//! Facts about the whole cluster.

use std::collections::BTreeSet;

use types::{ClusterId, ClusterLevel, InodeId, StorageId, Timestamp};

use crate::model::{DirectoryRow, Rows, TokenKey, TokenKeysRow, Totals, View, ViewError, key};

/// The keys of block tokens, oldest first.
pub fn token_keys(view: &impl View) -> Result<Vec<TokenKey>, ViewError> {
    let row: Option<TokenKeysRow> = view.row(key::TOKEN_KEYS)?;
    Ok(row.unwrap_or_default().keys)
}

/// The level of formats and commands that all nodes support.
pub fn level(view: &impl View) -> Result<ClusterLevel, ViewError> {
    Ok(view.system()?.map_or(ClusterLevel::FIRST, |system| system.level))
}

/// The group whose members may do what uid 0 may.
pub fn supergroup(view: &impl View) -> Result<Option<u32>, ViewError> {
    Ok(view.system()?.and_then(|system| system.supergroup))
}

/// The cluster, once it is formatted.
pub fn cluster(view: &impl View) -> Result<Option<ClusterId>, ViewError> {
    Ok(view.system()?.and_then(|system| system.cluster))
}

/// The latest time that a command had: the leader's own clock must not run behind it.
pub fn time(view: &impl View) -> Result<Timestamp, ViewError> {
    Ok(view.system()?.map_or(Timestamp::EPOCH, |system| system.time))
}

pub fn totals(view: &impl View) -> Result<Totals, ViewError> {
    let Some(system) = view.system()? else { return Ok(Totals::default()) };
    let root: DirectoryRow = view.need(&key::directory(InodeId::ROOT))?;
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
pub fn draining_volumes(view: &impl View) -> Result<BTreeSet<StorageId>, ViewError> {
    view.page(&key::draining_volumes(), usize::MAX)?.iter().map(|(key, _)| key::storage_of(key)).collect()
}
