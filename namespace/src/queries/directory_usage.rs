//! The usage of directories, and the search for those with a quota, of which the state has no index.

use types::InodeId;

use crate::model::{DirectoryRow, Quota, RowWrite, Rows, Usage, View, ViewError, codec, key};
use crate::rules::{access, resolve};

/// A directory in the tree, with its owner and what it stores.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirectoryUsage {
    pub inode: InodeId,
    pub path: Vec<u8>,
    pub uid: u32,
    pub usage: Usage,
    pub quota: Quota,
}

/// Returns the usage of a directory, or `None` if it was removed.
pub fn directory_usage(view: &dyn View, inode: InodeId) -> Result<Option<DirectoryUsage>, ViewError> {
    if !resolve::is_attached(view, inode)? {
        return Ok(None);
    }
    let Some(path) = resolve::path_to(view, inode)? else { return Ok(None) };
    let DirectoryRow { usage, quota, .. } = view.require(&key::directory(inode))?;
    let (entry, _) = access::directory_entry(view, inode)?;
    Ok(Some(DirectoryUsage { inode, path, uid: entry.uid, usage, quota: quota.unwrap_or_default() }))
}

/// Reads at most `limit` directories after an inode number. Returns those with a quota, and the cursor of the next page.
pub fn find_quotas(
    view: &dyn View,
    after: InodeId,
    limit: usize,
) -> Result<(Vec<InodeId>, Option<InodeId>), ViewError> {
    let rows = view.page(&key::directories().after(key::directory(after)), limit)?;
    let mut found = Vec::new();
    let mut last = None;
    for (row_key, value) in &rows {
        let inode = *last.insert(key::owner_of(row_key)?);
        found.extend(has_quota(row_key, value)?.then_some(inode));
    }
    Ok((found, last.filter(|_| rows.len() == limit)))
}

/// Returns the directories that some writes change or remove, and whether each then has a quota. The writes must be sorted by key.
pub fn quotas_written_by(writes: &[RowWrite]) -> Result<Vec<(InodeId, bool)>, ViewError> {
    let range = key::directories();
    let start = writes.partition_point(|write| write.key < range.from);
    let directories = writes[start..].iter().take_while(|write| write.key < range.to);
    let describe = |write: &RowWrite| {
        let has_quota = write.value.as_ref().map_or(Ok(false), |value| has_quota(&write.key, value))?;
        Ok((key::owner_of(&write.key)?, has_quota))
    };
    directories.map(describe).collect()
}

fn has_quota(row_key: &[u8], value: &[u8]) -> Result<bool, ViewError> {
    Ok(codec::decode::<DirectoryRow>(row_key, value)?.quota.is_some())
}
