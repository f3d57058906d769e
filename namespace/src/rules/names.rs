//! Adds, moves and removes the names of non-directory inodes, including hard links.
//!
//! 1. Each name of an inode with a shared row (`h`) has a back link (`p`), and the row has the link count.
//! 2. An inode counts once, in the directory of its `i` row. When that name is removed, its usage moves to the first
//!    back link that is still in the tree, or else to the first back link.
//! 3. Usage that moves in this way is exempt from quotas, because no data was added.

use types::InodeId;

use crate::model::limits::MAX_LINKS;
use crate::model::{EntryRef, Error, InodeBody, InodeRow, Outcome, Rows, UsageChange, ViewError, key, rows};
use crate::rules::home::InodeLocation;
use crate::rules::transaction::Transaction;
use crate::rules::{accounting, handles, resolve, xattr};

/// Adds a hard link at `slot`, which must be empty. The caller updates the usage of its directory.
pub(crate) fn add(
    txn: &mut Transaction<'_>,
    location: &InodeLocation,
    row: &mut InodeRow,
    slot: &EntryRef,
    place: impl FnOnce() -> String,
) -> Outcome<()> {
    if row.links() >= MAX_LINKS {
        return Err(Error::TooManyLinks { place: place(), limit: MAX_LINKS }.into());
    }
    row.names = Some(row.links() + 1);
    row.set_ctime(txn.now);
    if let InodeLocation::Entry(first_entry) = location {
        put_reference(txn, row.inode, first_entry);
    }
    put_reference(txn, row.inode, slot);
    txn.put_shared(row);
    Ok(())
}

fn put_reference(txn: &mut Transaction<'_>, inode: InodeId, slot: &EntryRef) {
    txn.put(key::entry(slot.directory, &slot.name), &inode);
    txn.mark(key::back_link(inode, slot));
}

/// Writes the entry and back link of a name that moves from `from` to `to`. Returns the usage that moves with it. The
/// caller removes the old entry and updates both directories.
pub(crate) fn put(
    txn: &mut Transaction<'_>,
    row: &InodeRow,
    from: &EntryRef,
    to: &EntryRef,
) -> Result<UsageChange, ViewError> {
    if row.names.is_none() {
        txn.put_entry(to.directory, &to.name, row);
        txn.put_link(row.inode, to.directory, &to.name);
        return Ok(UsageChange::of_inode(&row.body));
    }
    txn.remove(key::back_link(row.inode, from));
    put_reference(txn, row.inode, to);
    txn.put_shared(row);
    if is_counted_at(txn, row.inode, from)? {
        txn.put_link(row.inode, to.directory, &to.name);
        Ok(UsageChange::of_inode(&row.body))
    } else {
        Ok(UsageChange::default())
    }
}

/// Removes one name, and with the last name the inode. Returns the usage to subtract from the directory. The entry must
/// still exist; the caller removes it and updates the usage.
pub(crate) fn unlink(txn: &mut Transaction<'_>, slot: &EntryRef, row: &InodeRow) -> Result<UsageChange, ViewError> {
    let inode = row.inode;
    if row.names.is_some() {
        txn.remove(key::back_link(inode, slot));
    }
    if row.links() > 1 {
        let mut row = row.clone();
        row.names = Some(row.links() - 1);
        row.set_ctime(txn.now);
        txn.put_shared(&row);
        return transfer_usage(txn, slot, &row);
    }
    match &row.body {
        InodeBody::File(_) => handles::drop_file(txn, row)?,
        InodeBody::Symlink(_) | InodeBody::Special(_) => {
            txn.remove(key::link(inode));
            if row.names.is_some() {
                txn.remove(key::shared(inode));
            }
            xattr::drop_all(txn, row);
        }
        InodeBody::Directory => {
            let reason = "a directory was taken for one of several names".to_owned();
            return Err(ViewError::Row { key: inode.to_string(), reason });
        }
    }
    Ok(UsageChange::of_inode(&row.body))
}

/// Moves the usage of an inode to another name if `removed` was its counting name (invariant 2). Returns the usage that
/// moved.
fn transfer_usage(txn: &mut Transaction<'_>, removed: &EntryRef, row: &InodeRow) -> Result<UsageChange, ViewError> {
    let inode = row.inode;
    if !is_counted_at(txn, inode, removed)? {
        return Ok(UsageChange::default());
    }
    let names = rows::names_of(&txn.rows, inode)?;
    let mut successor = None;
    for slot in &names {
        if resolve::is_attached(&txn.rows, slot.directory)? {
            successor = Some(slot);
            break;
        }
    }
    let missing = || ViewError::Row {
        key: inode.to_string(),
        reason: "its link count includes names that do not exist".to_owned(),
    };
    let successor = successor.or(names.first()).ok_or_else(missing)?;
    let delta = UsageChange::of_inode(&row.body);
    txn.put_link(inode, successor.directory, &successor.name);
    accounting::transfer_usage(txn, removed.directory, successor.directory, delta)?;
    Ok(delta)
}

fn is_counted_at(txn: &Transaction<'_>, inode: InodeId, slot: &EntryRef) -> Result<bool, ViewError> {
    let link = txn.rows.link(inode)?;
    Ok(link.is_some_and(|link| link.parent == slot.directory && link.name == slot.name))
}
