//! Locks of sessions: all of one inode, their rows, and how many each session holds.

use types::{ClusterLevel, InodeId, SessionId};

use crate::model::limits::MAX_LOCKS_OF_INODE;
use crate::model::{
    Effect, HeldLock, HeldRange, LockFamily, LockKind, LockOwner, LockRange, LockRequest, LocksRow, Rows, SessionRow,
    View, ViewError, codec, key,
};
use crate::rules::transaction::Transaction;

const ALL_ROWS_SINCE: ClusterLevel = ClusterLevel::new(4);

/// Every lock of one family on one inode.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LockTable {
    pub(crate) rows: Vec<(LockOwner, LocksRow)>,
}

impl LockTable {
    /// The table as it stands in a state.
    pub fn load(view: &impl View, inode: InodeId, family: LockFamily) -> Result<Self, ViewError> {
        let mut rows = Vec::new();
        // Each family has its own limit. Members of older versions read only as many rows as one of them may have.
        let reads_all = view.system()?.is_some_and(|system| system.level >= ALL_ROWS_SINCE);
        let limit = if reads_all { usize::MAX } else { MAX_LOCKS_OF_INODE as usize };
        for (key, value) in view.page(&key::locks(inode), limit)? {
            let (of, owner) = key::lock_of(&key)?;
            if of == family {
                rows.push((owner, codec::decode(&key, &value)?));
            }
        }
        Ok(Self { rows })
    }

    /// The locks of others that stand in the way, one of each owner.
    pub fn conflicts(
        &self,
        owner: LockOwner,
        range: LockRange,
        kind: LockKind,
    ) -> impl Iterator<Item = HeldLock> + use<'_> {
        self.rows.iter().filter(move |(holder, _)| *holder != owner).filter_map(move |(holder, row)| {
            let HeldRange { range, kind } = row.conflict(range, kind)?;
            Some(HeldLock { owner: *holder, range, kind, pid: row.pid })
        })
    }

    /// Locks or unlocks a range for an owner, whatever others hold. Whether something became weaker.
    pub fn set(&mut self, owner: LockOwner, wish: &LockRequest) -> bool {
        let at = match self.rows.iter().position(|(holder, _)| *holder == owner) {
            Some(at) => at,
            None => {
                self.rows.push((owner, LocksRow::default()));
                self.rows.len() - 1
            }
        };
        let row = &mut self.rows[at].1;
        // Linux does not say who unlocks.
        if wish.kind.is_some() {
            row.pid = wish.pid;
        }
        let weaker = row.set(wish.range, wish.kind);
        if row.held.is_empty() {
            self.rows.remove(at);
        }
        weaker
    }

    /// Every range that somebody holds.
    pub(crate) fn len(&self) -> usize {
        self.rows.iter().map(|(_, row)| row.held.len()).sum()
    }

    pub(crate) fn row_of(&self, owner: LockOwner) -> Option<&LocksRow> {
        self.rows.iter().find(|(holder, _)| *holder == owner).map(|(_, row)| row)
    }
}

/// Takes away what is left of an ended session's locks, at most `budget` owners on inodes. True: none is left.
pub(crate) fn release_session<V: View>(
    txn: &mut Transaction<'_, V>,
    session: SessionId,
    budget: &mut usize,
) -> Result<bool, ViewError> {
    while *budget > 0 {
        let Some((marked, _)) = txn.rows.page(&key::locked_inodes(session), 1)?.pop() else { return Ok(true) };
        let inode = key::inode_of_session(&marked)?;
        let rows = txn.rows.page(&key::locks_of_session(inode, session), *budget + 1)?;
        let all = rows.len() <= *budget;
        for (key, _) in rows.into_iter().take(*budget) {
            txn.remove(key);
            *budget -= 1;
        }
        txn.effect(Effect::LocksReleased(inode));
        if all {
            txn.remove(marked);
        }
    }
    Ok(txn.rows.page(&key::locked_inodes(session), 1)?.is_empty())
}

/// Writes what an owner holds, and whether its session holds anything on that inode.
pub(crate) fn put<V: View>(
    txn: &mut Transaction<'_, V>,
    inode: InodeId,
    family: LockFamily,
    owner: LockOwner,
    row: &LocksRow,
) -> Result<(), ViewError> {
    let key = key::lock(inode, family, owner);
    let mark = key::locked_inode(owner.session, inode);
    if row.held.is_empty() {
        txn.remove(key);
        if txn.rows.page(&key::locks_of_session(inode, owner.session), 1)?.is_empty() {
            txn.remove(mark);
        }
    } else {
        txn.put(key, row);
        txn.mark(mark);
    }
    Ok(())
}

/// Corrects the number of locks that the session of an owner holds.
pub(crate) fn count<V: View>(txn: &mut Transaction<'_, V>, owner: LockOwner, change: i64) -> Result<(), ViewError> {
    if change != 0 {
        let key = key::session(owner.session);
        let mut row: SessionRow = txn.rows.need(&key)?;
        row.locks = row.locks.saturating_add_signed(i32::try_from(change).expect("limits keep it small"));
        txn.put(key, &row);
    }
    Ok(())
}
