//! Keeps files under the encryption keys of their directories.
//!
//! 1. A new file below a key is encrypted.
//! 2. Files share content only if they have the same key (`key_access::check_same`).
//! 3. A file or directory enters the tree of a key only from a directory with that key, or if it has that key itself.
//! 4. A directory that leaves the tree of a key keeps that key for its new files, and inherits again when it returns.
//!
//! The trash, noncurrent versions and verbatim copies are exempt from 3 and 4, because they reproduce an earlier state.

use encryption::KeyId;
use types::InodeId;

use crate::model::named_key::LIFECYCLE_SINCE;
use crate::model::{
    DirectoryKeyMode, DirectoryRow, InodeBody, InodeRow, Outcome, PathRef, Rows, View, ViewError, key, path,
};
use crate::rules::key_access::check_same;
use crate::rules::transaction::Transaction;
use crate::rules::{directory_settings, required_keys};

/// Returns the key for new files in a directory, and the directory that sets it.
pub(crate) fn nearest(view: &dyn View, directory: InodeId) -> Result<Option<(KeyId, InodeId)>, ViewError> {
    let mut current = directory;
    while let Some(row) = view.directory(current)? {
        if let Some(key) = row.policy.and_then(|policy| policy.key) {
            return Ok(Some((key, current)));
        }
        current = row.parent;
    }
    Ok(None)
}

/// Returns the key for new files in a directory. It reads nothing in a cluster without keys.
pub(crate) fn of_directory(txn: &Transaction<'_>, directory: InodeId) -> Result<Option<KeyId>, ViewError> {
    if txn.system.encryption_keys.is_none() {
        return Ok(None);
    }
    Ok(nearest(&txn.rows, directory)?.map(|(key, _)| key))
}

/// Checks invariant 1, and a required key, for a file that has just received its first name.
pub(crate) fn check_new_file(txn: &Transaction<'_>, row: &InodeRow, place: impl FnOnce() -> String) -> Outcome<()> {
    if txn.system.encryption_keys.is_none() {
        return Ok(());
    }
    if let Some(key) = row.encryption_key() {
        // The leader has checked the key, so the directory has changed since, or the file was written without a name.
        let required =
            txn.system.has_required_keys.map(|_| required_keys::of_file(&txn.rows, row.inode)).transpose()?;
        return check_same(&txn.rows, required.flatten().or(Some(key)), Some(key), place);
    }
    let Some(link) = txn.rows.link(row.inode)? else { return Ok(()) };
    let Some(wanted) = of_directory(txn, link.parent)? else { return Ok(()) };
    let was_written_unnamed = txn.rows.base().shared(row.inode)?.is_some();
    if was_written_unnamed { check_same(&txn.rows, Some(wanted), None, place) } else { txn.cipher.check(Some(wanted)) }
}

/// Applies invariants 3 and 4 to an inode in the directory `from`, before it gets the name `place` in `to`.
pub(crate) fn prepare_move(
    txn: &mut Transaction<'_>,
    row: &InodeRow,
    (from, to): (InodeId, InodeId),
    place: &PathRef,
) -> Outcome<()> {
    if from == to || txn.caller.is_verbatim() {
        return Ok(());
    }
    if txn.system.has_required_keys.is_some() {
        required_keys::check_move(&txn.rows, row, (from, to), place)?;
    }
    let source_key = of_directory(txn, from)?;
    let target_key = of_directory(txn, to)?;
    if source_key == target_key {
        return Ok(());
    }
    let own_key = match &row.body {
        InodeBody::File(file) => file.key,
        InodeBody::Directory => of_directory(txn, row.inode)?,
        InodeBody::Symlink(_) | InodeBody::Special(_) => return Ok(()),
    };
    if target_key.is_some() {
        check_same(&txn.rows, target_key, own_key, || path::show(place))?;
    }
    if row.body != InodeBody::Directory {
        return Ok(());
    }
    let mut directory: DirectoryRow = txn.rows.require(&key::directory(row.inode))?;
    let policy = directory.policy.unwrap_or_default();
    let setting = match (target_key, own_key) {
        (Some(_), _) if policy.is_key_pinned.is_some() => None,
        (Some(_), _) => return Ok(()),
        (None, Some(_)) if policy.is_key_required.is_some() => return Ok(()),
        (None, Some(key)) if policy.key.is_none() && txn.level() >= LIFECYCLE_SINCE => {
            Some((key, DirectoryKeyMode::Pinned))
        }
        (None, key) => key.map(|key| (key, DirectoryKeyMode::Default)),
    };
    directory_settings::set_key(txn, row.inode, &mut directory, setting);
    Ok(())
}
