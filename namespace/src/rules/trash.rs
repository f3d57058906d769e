//! The trash: a separate tree in which removed files stay restorable until they expire.
//!
//! 1. An item is the subtree that one command moved here. It always has a `t` row, a `T` index row, and an entry named
//!    after its id in the trash directory. Ids are never reused.
//! 2. Items cannot be found by path or inode until they are restored. Readers and writers that have a file open can
//!    continue.
//! 3. Items count only toward the trash directory, and so toward no quota. Removing frees quota immediately, and
//!    restoring consumes it.
//! 4. An item belongs to the user who removed it. Only that user and the superuser can list, restore or purge it.
//!    Soft-deleted items belong to [`SOFT_DELETED_UID`] and are accessible only to the superuser, even if a user claims
//!    that uid.

use std::time::Duration;

use types::{InodeId, MAX_PATH, Timestamp, TrashId};

use crate::model::limits::MAX_STEP;
use crate::model::{
    DirectoryRow, EntryRef, Error, InodeBody, InodeRow, Outcome, OwnerAndMode, Page, PathRef, Rows, SOFT_DELETED_UID,
    TrashRow, View, ViewError, key, path, rows,
};
use crate::rules::transaction::Transaction;
use crate::rules::{protection, required_keys, resolve, tree};

/// The name of the trash directory. It is a sibling of the root, so no path reaches it.
const TRASH_NAME: &[u8] = b"trash";
const TRASH_MODE: u32 = 0o700;

/// Returns the trash directory, or `None` if the trash has never been used.
pub(crate) fn root(view: &dyn View) -> Result<Option<InodeId>, ViewError> {
    Ok(view.entry(InodeId::NONE, TRASH_NAME)?.map(|row| row.inode))
}

fn ensure_directory(txn: &mut Transaction<'_>) -> Result<InodeId, ViewError> {
    if let Some(trash_root) = root(&txn.rows)? {
        return Ok(trash_root);
    }
    let slot = EntryRef { directory: InodeId::NONE, name: TRASH_NAME.to_vec() };
    Ok(tree::add_directory(txn, &slot, OwnerAndMode { uid: 0, gid: 0, mode: TRASH_MODE, umask: None })?.inode)
}

fn slot_of(trash_root: InodeId, item: TrashId) -> EntryRef {
    EntryRef { directory: trash_root, name: item.get().to_string().into_bytes() }
}

/// Returns whether a directory is in the trash.
pub(crate) fn contains(view: &dyn View, directory: InodeId) -> Result<bool, ViewError> {
    let Some(trash_root) = root(view)? else { return Ok(false) };
    resolve::is_within(view, directory, trash_root)
}

/// Returns whether a file has another name in the tree. Removing this name then loses no data.
pub(crate) fn has_other_names(view: &dyn View, slot: &EntryRef, row: &InodeRow) -> Result<bool, ViewError> {
    if row.links() < 2 || row.body == InodeBody::Directory {
        return Ok(false);
    }
    for other in rows::names_of(view, row.inode)? {
        if other != *slot && resolve::is_attached(view, other.directory)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Moves an entry to the caller's trash in O(depth), regardless of the size of its subtree. Returns the item and its
/// expiry time.
pub(crate) fn put(
    txn: &mut Transaction<'_>,
    slot: &EntryRef,
    row: InodeRow,
    retention: Duration,
) -> Outcome<(TrashId, Timestamp)> {
    let uid = txn.caller.uid();
    put_for(txn, uid, slot, row, retention)
}

/// Deletes an entry, but lets the superuser restore it for `retention` if it has content. A file that is open, being written
/// or hard-linked is unlinked as usual.
pub(crate) fn soft_delete(
    txn: &mut Transaction<'_>,
    place: &PathRef,
    slot: &EntryRef,
    row: InodeRow,
    recursive: bool,
    retention: Duration,
) -> Outcome<()> {
    let is_kept = !retention.is_zero()
        && match &row.body {
            InodeBody::Directory => {
                recursive && txn.rows.require::<DirectoryRow>(&key::directory(row.inode))?.usage.entries > 0
            }
            InodeBody::File(file) => {
                file.length.get() > 0 && !file.writing && row.links() < 2 && !rows::is_open(&txn.rows, row.inode)?
            }
            InodeBody::Symlink(_) | InodeBody::Special(_) => false,
        };
    if is_kept {
        put_for(txn, SOFT_DELETED_UID, slot, row, retention)?;
        return Ok(());
    }
    tree::detach(txn, place, slot, &row, recursive)
}

fn put_for(
    txn: &mut Transaction<'_>,
    uid: u32,
    slot: &EntryRef,
    mut row: InodeRow,
    retention: Duration,
) -> Outcome<(TrashId, Timestamp)> {
    let from = original_path(&txn.rows, slot)?;
    if row.body == InodeBody::Directory {
        protection::check_removal(&txn.rows, &from, row.inode)?;
    }
    let trash_root = ensure_directory(txn)?;
    // Inode numbers are never reused, so they also serve as item ids.
    let item = TrashId::new(txn.next_inode().get());
    tree::relocate(txn, &mut row, slot, &slot_of(trash_root, item))?;
    let due = txn.now.saturating_add(retention);
    let record = TrashRow { from, directory: slot.directory, removed: txn.now, due };
    txn.put(key::trash_item(uid, item), &record);
    txn.mark(key::trash_due(due, uid, item));
    Ok((item, due))
}

/// Returns the absolute path of a slot, or its name relative to its directory if that path is too long.
fn original_path(view: &dyn View, slot: &EntryRef) -> Result<PathRef, ViewError> {
    let mut names = vec![slot.name.clone()];
    let mut length = slot.name.len() + 1;
    let mut current = slot.directory;
    while current != InodeId::ROOT {
        let row: DirectoryRow = view.require(&key::directory(current))?;
        length += row.name.len() + 1;
        if length > MAX_PATH {
            return Ok(PathRef { base: slot.directory, path: slot.name.clone() });
        }
        names.push(row.name);
        current = row.parent;
    }
    let path = names.iter().rev().flat_map(|name| [b"/", name.as_slice()].concat()).collect();
    Ok(PathRef { base: InodeId::ROOT, path })
}

/// Restores an item to `to`, or to its original path. Fails if the destination exists.
pub(crate) fn restore(
    txn: &mut Transaction<'_>,
    (uid, item): (u32, TrashId),
    to: Option<&PathRef>,
    parents: bool,
) -> Outcome<InodeRow> {
    check_owner(txn, uid)?;
    let (from, mut row, record) = find(txn, uid, item)?;
    let place = to.unwrap_or(&record.from);
    let slot = if parents {
        let owner = txn.caller.ownership(OwnerAndMode { uid: row.uid, gid: row.gid, mode: 0, umask: None });
        tree::slot_with_parents(txn, place, (owner.uid, owner.gid), None)?
    } else {
        resolve::slot(&txn.rows, txn.caller, place)?
    };
    if slot.is_root() {
        return Err(Error::RootFixed.into());
    }
    if txn.rows.entry(slot.directory, &slot.name)?.is_some() {
        return Err(Error::Exists { place: path::show(place) }.into());
    }
    tree::check_add(txn, place, &slot)?;
    if to.is_some() {
        required_keys::check_move(&txn.rows, &row, (record.directory, slot.directory), place)?;
    }
    if slot.directory != record.directory {
        tree::check_reparent(txn, place, &row)?;
    }
    tree::relocate(txn, &mut row, &from, &slot)?;
    remove_record(txn, uid, item, &record);
    Ok(row)
}

/// Permanently deletes one item of a user, or the oldest `limit` items. Returns `true` if another step is needed.
pub(crate) fn empty(txn: &mut Transaction<'_>, uid: u32, item: Option<TrashId>, limit: u32) -> Outcome<bool> {
    check_owner(txn, uid)?;
    if let Some(item) = item {
        purge(txn, uid, item)?;
        return Ok(false);
    }
    let range = key::trash_of(uid);
    let page = txn.rows.page(&range, step_limit(limit))?;
    purge_all(txn, &page, key::trash_of_key)?;
    Ok(!txn.rows.page(&range, 1)?.is_empty())
}

/// Permanently deletes at most `limit` expired items. Returns `true` if more have expired.
pub(crate) fn expire(txn: &mut Transaction<'_>, limit: u32) -> Outcome<bool> {
    let range = key::trash_due_by(txn.now);
    let page = txn.rows.page(&range, step_limit(limit))?;
    purge_all(txn, &page, key::trash_of_due)?;
    Ok(!txn.rows.page(&range, 1)?.is_empty())
}

fn step_limit(limit: u32) -> usize {
    limit.clamp(1, MAX_STEP) as usize
}

fn purge_all(
    txn: &mut Transaction<'_>,
    page: &Page,
    item_of: impl Fn(&[u8]) -> Result<(u32, TrashId), ViewError>,
) -> Outcome<()> {
    page.iter().try_for_each(|(key, _)| {
        let (uid, item) = item_of(key)?;
        purge(txn, uid, item)
    })
}

fn purge(txn: &mut Transaction<'_>, uid: u32, item: TrashId) -> Outcome<()> {
    let (slot, row, record) = find(txn, uid, item)?;
    tree::detach(txn, &record.from, &slot, &row, true)?;
    remove_record(txn, uid, item, &record);
    Ok(())
}

fn find(txn: &Transaction<'_>, uid: u32, item: TrashId) -> Outcome<(EntryRef, InodeRow, TrashRow)> {
    let Some(record) = txn.rows.row::<TrashRow>(&key::trash_item(uid, item))? else {
        return Err(Error::NoSuchTrash { uid, item }.into());
    };
    let (slot, row) = entry_of(&txn.rows, item)?;
    Ok((slot, row, record))
}

/// Returns the entry and inode of an item.
pub(crate) fn entry_of(view: &dyn View, item: TrashId) -> Result<(EntryRef, InodeRow), ViewError> {
    let missing = || ViewError::Row { key: item.to_string(), reason: "it is not in the trash".to_owned() };
    let slot = slot_of(root(view)?.ok_or_else(missing)?, item);
    let row = view.entry(slot.directory, &slot.name)?.ok_or_else(missing)?;
    Ok((slot, row))
}

fn remove_record(txn: &mut Transaction<'_>, uid: u32, item: TrashId, record: &TrashRow) {
    txn.remove(key::trash_item(uid, item));
    txn.remove(key::trash_due(record.due, uid, item));
}

/// Fails unless the caller may access the trash of `uid` (invariant 4).
fn check_owner(txn: &Transaction<'_>, uid: u32) -> Result<(), Error> {
    if uid != SOFT_DELETED_UID && txn.caller.uid() == uid {
        Ok(())
    } else {
        txn.caller.check_superuser(|| format!("the trash of uid {uid}"))
    }
}
