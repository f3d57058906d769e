//! The position of an inode below a directory.

use types::InodeId;

use super::files;
use crate::model::{DirectoryRow, Error, PathRef, QueryError, Rows, View, ViewError, key, path, rows};
use crate::rules::access::AccessContext;
use crate::rules::resolve;

/// The maximum number of directories with a quota in one answer.
const MAX_QUOTAS: usize = 256;

/// The directories between one name of an inode and a directory above it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NameAncestors {
    pub parent: InodeId,
    /// The directories that have a quota, nearest first.
    pub with_quota: Vec<InodeId>,
}

/// Returns the ancestors of the first name that an inode has below `top`. Fails with `NotFound` if it has none.
pub fn ancestors(
    view: &dyn View,
    caller: AccessContext<'_>,
    place: &PathRef,
    top: InodeId,
) -> Result<NameAncestors, QueryError> {
    let row = files::find(view, caller, place)?;
    let hard_links = if row.names.is_some() { rows::names_of(view, row.inode)? } else { Vec::new() };
    let names = resolve::first_slot(view, row.inode)?.into_iter().chain(hard_links);
    for name in names.filter(|name| !key::is_noncurrent_name(&name.name)) {
        if let Some(with_quota) = quotas_below(view, name.directory, top)? {
            return Ok(NameAncestors { parent: name.directory, with_quota });
        }
    }
    Err(Error::NotFound { place: path::show(place) }.into())
}

/// Returns the directories with a quota from `directory` up to and excluding `top`, or `None` if it is outside `top`.
fn quotas_below(view: &dyn View, mut directory: InodeId, top: InodeId) -> Result<Option<Vec<InodeId>>, ViewError> {
    let mut with_quota = Vec::new();
    while directory != top {
        let Some(DirectoryRow { parent, quota, .. }) = view.directory(directory)? else { return Ok(None) };
        if quota.is_some() && with_quota.len() < MAX_QUOTAS {
            with_quota.push(directory);
        }
        directory = parent;
    }
    Ok(Some(with_quota))
}
