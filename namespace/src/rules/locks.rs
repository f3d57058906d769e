//! The lock table of an inode, its rows, and the lock counts of sessions.

use types::lock::LockTable;
use types::{ClusterLevel, InodeId, SessionId};

use crate::model::limits::MAX_LOCKS_OF_INODE;
use crate::model::{Effect, LockFamily, LockOwner, LocksRow, Rows, SessionRow, View, ViewError, codec, key};
use crate::rules::transaction::Transaction;

const ALL_ROWS_SINCE: ClusterLevel = ClusterLevel::new(4);

/// Reads an inode's locks of one family.
pub fn load_table(view: &dyn View, inode: InodeId, family: LockFamily) -> Result<LockTable, ViewError> {
    let mut rows = Vec::new();
    // Each family has its own limit. Members of older versions read only as many rows as one of them may have.
    let reads_all = view.system()?.is_some_and(|system| system.level >= ALL_ROWS_SINCE);
    let limit = if reads_all { usize::MAX } else { MAX_LOCKS_OF_INODE as usize };
    for (key, value) in view.page(&key::locks(inode), limit)? {
        let (row_family, owner) = key::lock_of(&key)?;
        if row_family == family {
            rows.push((owner, codec::decode(&key, &value)?));
        }
    }
    Ok(rows.into_iter().collect())
}

/// Returns the session to which the locks of an inode are delegated.
pub fn delegate_of(view: &dyn View, inode: InodeId) -> Result<Option<SessionId>, ViewError> {
    let Some((key, value)) = view.page(&key::locks(inode), 1)?.pop() else { return Ok(None) };
    let row: LocksRow = codec::decode(&key, &value)?;
    let (_, owner) = key::lock_of(&key)?;
    Ok((row.is_delegation == Some(true)).then_some(owner.session))
}

/// Removes at most `budget` lock rows of an ended session, and reduces `budget`. Returns `true` if none remain.
pub(crate) fn release_session(
    txn: &mut Transaction<'_>,
    session: SessionId,
    budget: &mut usize,
) -> Result<bool, ViewError> {
    while *budget > 0 {
        let Some((index_key, _)) = txn.rows.page(&key::locked_inodes(session), 1)?.pop() else { return Ok(true) };
        let inode = key::inode_of_session(&index_key)?;
        let rows = txn.rows.page(&key::locks_of_session(inode, session), *budget + 1)?;
        let is_done = rows.len() <= *budget;
        for (key, _) in rows.into_iter().take(*budget) {
            txn.remove(key);
            *budget -= 1;
        }
        txn.effect(Effect::LocksReleased(inode));
        if is_done {
            txn.remove(index_key);
        }
    }
    Ok(txn.rows.page(&key::locked_inodes(session), 1)?.is_empty())
}

/// Stores the locks of an owner, and updates the session's index of locked inodes.
pub(crate) fn put(
    txn: &mut Transaction<'_>,
    inode: InodeId,
    family: LockFamily,
    owner: LockOwner,
    row: &LocksRow,
) -> Result<(), ViewError> {
    let key = key::lock(inode, family, owner);
    let index_key = key::locked_inode(owner.session, inode);
    if row.held.is_empty() {
        txn.remove(key);
        if txn.rows.page(&key::locks_of_session(inode, owner.session), 1)?.is_empty() {
            txn.remove(index_key);
        }
    } else {
        txn.put(key, row);
        txn.mark(index_key);
    }
    Ok(())
}

/// Adds `change` to the lock count of the owner's session.
pub(crate) fn count(txn: &mut Transaction<'_>, owner: LockOwner, change: i64) -> Result<(), ViewError> {
    if change != 0 {
        let key = key::session(owner.session);
        let mut row: SessionRow = txn.rows.require(&key)?;
        row.locks = row.locks.saturating_add_signed(i32::try_from(change).expect("bounded by the lock limits"));
        txn.put(key, &row);
    }
    Ok(())
}
