//! Refuses other encryption keys below a directory that requires its own.
//!
//! 1. No new file, move, link, policy or rewrite brings another key, or plaintext, below such a directory.
//! 2. What was there before stays, and may move inside the tree. `fsck` names these exceptions.
//!
//! Verbatim moves, and restores from the trash to the original path, are exempt, because they reproduce an earlier state. A
//! refusal would strand the entries of an interrupted transfer in its staging directory.

use encryption::KeyId;
use types::InodeId;

use crate::model::named_key::NamedKeyRow;
use crate::model::{
    DirectoryRow, EncryptionError, InodeBody, InodeRow, Outcome, PathRef, Rows, View, ViewError, key, path, rows,
};
use crate::rules::key_access;

/// Returns the key that everything in a directory must have, and the highest directory that requires it.
pub(crate) fn find(view: &dyn View, directory: InodeId) -> Result<Option<(KeyId, InodeId)>, ViewError> {
    if !may_exist(view)? {
        return Ok(None);
    }
    let mut found = None;
    let mut current = directory;
    while let Some(row) = view.directory(current)? {
        found = of_row(&row).map(|key| (key, current)).or(found);
        current = row.parent;
    }
    Ok(found)
}

/// Returns the key that the directory itself requires.
pub(crate) fn of_row(directory: &DirectoryRow) -> Option<KeyId> {
    directory.policy.filter(|policy| policy.is_key_required.is_some())?.key
}

/// Returns a key that is required at one of the names of a file.
pub(crate) fn of_file(view: &dyn View, inode: InodeId) -> Result<Option<KeyId>, ViewError> {
    if !may_exist(view)? {
        return Ok(None);
    }
    let other_names = rows::names_of(view, inode)?.into_iter().map(|name| name.directory);
    let mut directories = view.link(inode)?.map(|link| link.parent).into_iter().chain(other_names);
    directories.find_map(|directory| in_directory(view, directory).transpose()).transpose()
}

pub(crate) fn in_directory(view: &dyn View, directory: InodeId) -> Result<Option<KeyId>, ViewError> {
    Ok(find(view, directory)?.map(|(key, _)| key))
}

fn may_exist(view: &dyn View) -> Result<bool, ViewError> {
    Ok(view.system()?.is_some_and(|system| system.has_required_keys.is_some()))
}

/// Fails if a key is required, and `found` is another.
pub(crate) fn check(view: &dyn View, required: Option<KeyId>, found: Option<KeyId>) -> Outcome<()> {
    let Some(required) = required.filter(|required| found != Some(*required)) else { return Ok(()) };
    Err(EncryptionError::Required { name: NamedKeyRow::load(view, required)?.name }.into())
}

/// Checks an inode of the directory `from`, before it gets the name `place` in `to`. Its refusals make `mv` copy.
pub(crate) fn check_move(
    view: &dyn View,
    row: &InodeRow,
    (from, to): (InodeId, InodeId),
    place: &PathRef,
) -> Outcome<()> {
    let Some(required) = in_directory(view, to)? else { return Ok(()) };
    if in_directory(view, from)? == Some(required) {
        return Ok(());
    }
    match &row.body {
        InodeBody::File(file) => key_access::check_same(view, Some(required), file.key, || path::show(place)),
        // A command cannot read a whole tree.
        InodeBody::Directory if of_row(&view.require(&key::directory(row.inode))?) != Some(required) => {
            let name = NamedKeyRow::load(view, required)?.name;
            Err(EncryptionError::UncheckedDirectory { place: path::show(place), name }.into())
        }
        InodeBody::Directory | InodeBody::Symlink(_) | InodeBody::Special(_) => Ok(()),
    }
}
