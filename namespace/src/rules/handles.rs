//! Counts the open handles of sessions, so that a file that loses its last name survives until it is closed.
//!
//! 1. An unnamed file has a shared row (`h`) and no link. It exists as long as a session has it open or holds its
//!    lease.
//! 2. The last close of a file without a name makes it garbage; so does the end of the last session that had it open.
//! 3. An open file in a removed subtree can only be found by inode number. Garbage collection detaches it from that
//!    subtree.

use types::{InodeId, SessionId};

use crate::model::limits::{MAX_HANDLES_OF_INODE, MAX_HANDLES_OF_SESSION};
use crate::model::{ClosedHandles, Error, HandlesRow, InodeRow, Outcome, Rows, SessionRow, ViewError, key, rows};
use crate::rules::transaction::Transaction;
use crate::rules::{garbage, writer, xattr};

/// Adds a handle of a session on a file. Fails if a limit on handles is reached.
pub(crate) fn open(txn: &mut Transaction<'_>, session: SessionId, inode: InodeId, is_writer: bool) -> Outcome<()> {
    let key = key::handle(inode, session);
    let HandlesRow { count, writers } = match txn.rows.row(&key)? {
        Some(row) => row,
        None => {
            let mut row: SessionRow = txn.rows.require(&key::session(session))?;
            if row.open_files >= MAX_HANDLES_OF_SESSION {
                return Err(Error::TooManyOpen { session, limit: MAX_HANDLES_OF_SESSION }.into());
            }
            row.open_files += 1;
            txn.put(key::session(session), &row);
            txn.mark(key::opened_inode(session, inode));
            HandlesRow { count: 0, writers: None }
        }
    };
    if count >= MAX_HANDLES_OF_INODE {
        return Err(Error::TooManyOpen { session, limit: MAX_HANDLES_OF_INODE }.into());
    }
    let writers = if is_writer { Some(writers.unwrap_or(0) + 1) } else { writers };
    txn.put(key, &HandlesRow { count: count + 1, writers });
    Ok(())
}

/// Closes handles of a session on a file. Fails if the session has fewer handles.
pub(crate) fn close(
    txn: &mut Transaction<'_>,
    session: SessionId,
    ClosedHandles { inode, count, writers }: ClosedHandles,
) -> Outcome<()> {
    let key = key::handle(inode, session);
    let handles = txn.rows.row(&key)?.unwrap_or(HandlesRow { count: 0, writers: None });
    match handles.count.checked_sub(count) {
        None => Err(Error::NotOpen { session, inode }.into()),
        Some(_) if handles.count == 0 && writers.is_some() => Err(Error::NotOpen { session, inode }.into()),
        Some(0) => {
            let mut row: SessionRow = txn.rows.require(&key::session(session))?;
            row.open_files = row.open_files.saturating_sub(1);
            txn.put(key::session(session), &row);
            Ok(remove_handles(txn, session, inode)?)
        }
        Some(remaining) => {
            let writers = handles.writers.unwrap_or(0).saturating_sub(writers.unwrap_or(0)).min(remaining);
            txn.put(key, &HandlesRow { count: remaining, writers: (writers > 0).then_some(writers) });
            Ok(())
        }
    }
}

/// Closes at most `budget` files of an ended session, and reduces `budget`. Returns `true` if none remain.
pub(crate) fn close_session(
    txn: &mut Transaction<'_>,
    session: SessionId,
    budget: &mut usize,
) -> Result<bool, ViewError> {
    let open_inodes = txn.rows.page(&key::opened_inodes(session), *budget + 1)?;
    let is_done = open_inodes.len() <= *budget;
    for (key, _) in open_inodes.into_iter().take(*budget) {
        remove_handles(txn, session, key::inode_of_session(&key)?)?;
        *budget -= 1;
    }
    Ok(is_done)
}

/// Removes all handles of a session on a file, and frees the file if it is unnamed and unused (invariant 2).
fn remove_handles(txn: &mut Transaction<'_>, session: SessionId, inode: InodeId) -> Result<(), ViewError> {
    txn.remove(key::handle(inode, session));
    txn.remove(key::opened_inode(session, inode));
    if rows::is_open(&txn.rows, inode)? {
        return Ok(());
    }
    let Some(row) = txn.rows.shared(inode)?.filter(|row| row.links() == 0) else { return Ok(()) };
    let file = row.require_file()?;
    // A leased file is freed when its lease ends.
    if !file.writing {
        txn.remove(key::shared(inode));
        xattr::drop_all(txn, &row);
        garbage::add_file_garbage(txn, inode, file, false);
    }
    Ok(())
}

/// Keeps a file that loses its last name if it is open, or if a snapshot may show its open block. Returns whether it
/// was kept.
///
/// A writer loses its lease regardless, and an open block goes to recovery. The rows of the name must still exist; the
/// caller removes them.
pub(crate) fn keep_if_open(txn: &mut Transaction<'_>, row: &InodeRow) -> Result<bool, ViewError> {
    let inode = row.inode;
    let lease = if row.require_file()?.writing { txn.rows.lease(inode)? } else { None };
    // A snapshot may show bytes of the open block, which therefore has to be recovered and not dropped.
    let is_preserved = lease.as_ref().is_some_and(|lease| lease.block.is_some())
        && txn.system.snapshots.is_some_and(|totals| totals.newest.get() > inode.get());
    if !is_preserved && !rows::is_open(&txn.rows, inode)? {
        return Ok(false);
    }
    let mut row = row.clone();
    let needs_recovery = lease.is_some_and(|lease| writer::revoke_lease(txn, inode, lease));
    let now = txn.now;
    let file = row.require_file_mut()?;
    file.writing = needs_recovery;
    file.ctime = now;
    row.names = Some(0);
    txn.put_shared(&row);
    Ok(true)
}

/// Handles the removal of a file's last name: ends its lease, and turns its blocks into garbage unless it is open. The
/// entry must still exist; the caller removes it and updates the usage.
pub(crate) fn drop_file(txn: &mut Transaction<'_>, row: &InodeRow) -> Result<(), ViewError> {
    let inode = row.inode;
    let is_kept = keep_if_open(txn, row)?;
    txn.remove(key::link(inode));
    if is_kept {
        return Ok(());
    }
    if row.names.is_some() {
        txn.remove(key::shared(inode));
    }
    let file = row.require_file()?;
    xattr::drop_all(txn, row);
    if file.writing
        && let Some(lease) = txn.rows.lease(inode)?
    {
        txn.remove_lease(inode, lease.session);
    }
    garbage::add_file_garbage(txn, inode, file, false);
    Ok(())
}
