//! Lists the directories that set an encryption key.

use encryption::KeyId;
use types::InodeId;

use crate::model::{DirectoryRow, QueryError, Rows, View, key};
use crate::rules::access::AccessContext;
use crate::rules::resolve;

/// The number of index rows that one query reads.
const PAGE: usize = 100;

/// A directory that sets an encryption key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyedDirectory {
    pub inode: InodeId,
    pub path: Vec<u8>,
    pub key: KeyId,
}

/// Returns one page of the directories after an inode number, without removed ones, and the cursor of the next page.
pub fn encrypted_directories(
    view: &dyn View,
    caller: AccessContext<'_>,
    after: InodeId,
) -> Result<(Vec<KeyedDirectory>, Option<InodeId>), QueryError> {
    caller.check_superuser(|| "the list of encrypted directories".to_owned())?;
    let rows = view.page(&key::encrypted_directories().after(key::encrypted_directory(after)), PAGE)?;
    let mut directories = Vec::new();
    let mut last = None;
    for (row_key, _) in &rows {
        let inode = *last.insert(key::encrypted_directory_of(row_key)?);
        let row: DirectoryRow = view.require(&key::directory(inode))?;
        if let (Some(path), Some(key)) = (resolve::path_to(view, inode)?, row.policy.and_then(|policy| policy.key)) {
            directories.push(KeyedDirectory { inode, path, key });
        }
    }
    Ok((directories, last.filter(|_| rows.len() == PAGE)))
}

/// Returns whether any directory in the tree sets one of these keys.
pub fn is_any_key_set(view: &dyn View, keys: &[KeyId]) -> Result<bool, QueryError> {
    let mut next = Some(InodeId::new(0));
    while let Some(after) = next {
        let directories;
        (directories, next) = encrypted_directories(view, AccessContext::SYSTEM, after)?;
        if directories.iter().any(|directory| keys.contains(&directory.key)) {
            return Ok(true);
        }
    }
    Ok(false)
}
