//! The names of what is no directory: one, several, or none left.
//!
//! 1. Each name of an inode with a row under `h` has a back link under `p`, and the row has their number.
//! 2. An inode counts once, in the directory that its `i` row has. When that name goes, another takes over what it counts:
//!    the first in the order of the back links that is still in the tree, else the first.
//! 3. What a name takes over is no growth to a quota: nobody added anything.

use types::InodeId;

use crate::model::limits::MAX_LINKS;
use crate::model::{Body, EntryRef, Error, InodeRow, Outcome, Rows, UsageChange, View, ViewError, key, rows};
use crate::rules::home::InodeLocation;
use crate::rules::transaction::Transaction;
use crate::rules::{accounting, handles, resolve, xattr};

/// Gives what is in the tree under `first` another name. The slot is empty, and the sums of its directory are the
/// caller's.
pub(crate) fn add<V: View>(
    txn: &mut Transaction<'_, V>,
    home: &InodeLocation,
    row: &mut InodeRow,
    slot: &EntryRef,
    place: impl FnOnce() -> String,
) -> Outcome<()> {
    if row.links() >= MAX_LINKS {
        return Err(Error::TooManyLinks { place: place(), limit: MAX_LINKS }.into());
    }
    row.names = Some(row.links() + 1);
    row.set_ctime(txn.now);
    if let InodeLocation::Entry(first) = home {
        refer(txn, row.inode, first);
    }
    refer(txn, row.inode, slot);
    txn.put_shared(row);
    Ok(())
}

fn refer<V: View>(txn: &mut Transaction<'_, V>, inode: InodeId, slot: &EntryRef) {
    txn.put(key::entry(slot.directory, &slot.name), &inode);
    txn.mark(key::back_link(inode, slot));
}

/// Writes what was under one name under another, with the way back. Gives what moves between the sums of the two
/// directories, which are the caller's, and so is the old entry.
pub(crate) fn put<V: View>(
    txn: &mut Transaction<'_, V>,
    row: &InodeRow,
    from: &EntryRef,
    to: &EntryRef,
) -> Result<UsageChange, ViewError> {
    if row.names.is_none() {
        txn.put_entry(to.directory, &to.name, row);
        txn.put_link(row.inode, to.directory, &to.name);
        return Ok(UsageChange::of_one(&row.body));
    }
    txn.remove(key::back_link(row.inode, from));
    refer(txn, row.inode, to);
    txn.put_shared(row);
    if counts_at(txn, row.inode, from)? {
        txn.put_link(row.inode, to.directory, &to.name);
        Ok(UsageChange::of_one(&row.body))
    } else {
        Ok(UsageChange::default())
    }
}

/// Takes one name away, and what it stood for with the last. Gives what leaves the sums of the directory; they are the
/// caller's, and so is the entry, which must still be there.
pub(crate) fn drop_one<V: View>(
    txn: &mut Transaction<'_, V>,
    slot: &EntryRef,
    row: &InodeRow,
) -> Result<UsageChange, ViewError> {
    let inode = row.inode;
    if row.names.is_some() {
        txn.remove(key::back_link(inode, slot));
    }
    if row.links() > 1 {
        let mut row = row.clone();
        row.names = Some(row.links() - 1);
        row.set_ctime(txn.now);
        txn.put_shared(&row);
        return hand_over(txn, slot, &row);
    }
    match &row.body {
        Body::File(_) => handles::drop_file(txn, row)?,
        Body::Symlink(_) | Body::Special(_) => {
            txn.remove(key::link(inode));
            if row.names.is_some() {
                txn.remove(key::shared(inode));
            }
            xattr::drop_all(txn, row);
        }
        Body::Directory => {
            let reason = "a directory was taken for one of several names".to_owned();
            return Err(ViewError::Row { key: inode.to_string(), reason });
        }
    }
    Ok(UsageChange::of_one(&row.body))
}

/// Invariant 2.
fn hand_over<V: View>(txn: &mut Transaction<'_, V>, gone: &EntryRef, row: &InodeRow) -> Result<UsageChange, ViewError> {
    let inode = row.inode;
    if !counts_at(txn, inode, gone)? {
        return Ok(UsageChange::default());
    }
    let names = rows::names_of(&txn.rows, inode)?;
    let mut heir = None;
    for slot in &names {
        if resolve::is_attached(&txn.rows, slot.directory)? {
            heir = Some(slot);
            break;
        }
    }
    let missing = || ViewError::Row {
        key: inode.to_string(),
        reason: "its link count includes names that do not exist".to_owned(),
    };
    let heir = heir.or(names.first()).ok_or_else(missing)?;
    let delta = UsageChange::of_one(&row.body);
    txn.put_link(inode, heir.directory, &heir.name);
    accounting::hand_over(txn, gone.directory, heir.directory, delta)?;
    Ok(delta)
}

fn counts_at<V: View>(txn: &Transaction<'_, V>, inode: InodeId, slot: &EntryRef) -> Result<bool, ViewError> {
    let link = txn.rows.link(inode)?;
    Ok(link.is_some_and(|link| link.parent == slot.directory && link.name == slot.name))
}
