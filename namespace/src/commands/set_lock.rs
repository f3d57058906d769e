use minicbor::{Decode, Encode};
use types::InodeId;

use crate::commands::operation::Operation;
use crate::model::limits::{MAX_LOCKS_OF_INODE, MAX_LOCKS_OF_SESSION};
use crate::model::{
    AuditedOperation, Effect, Error, LockFamily, LockKind, LockOwner, LockRange, LockRequest, Outcome, Reply, Right,
    Rows, SessionRow, View, Where, key,
};
use crate::rules::locks::{self, LockTable};
use crate::rules::resolve;
use crate::rules::transaction::Transaction;

/// Locks or unlocks a range of a file for an owner of the session. A conflict is an answer, never a wait. Unlocking
/// asks nothing of the inode, which may be gone.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetLock {
    #[n(0)]
    pub inode: InodeId,
    #[n(1)]
    pub wish: LockRequest,
    /// Asked again until it succeeds, so a conflict is no answer and is not kept. Such a request has no sequence
    /// number: locking twice is as good as once.
    #[n(2)]
    pub wait: bool,
}

impl Operation for SetLock {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("SetLock").on(self.inode)
    }

    fn apply<V: View>(&self, txn: &mut Transaction<'_, V>) -> Outcome<Reply> {
        let Self { inode, wish, .. } = *self;
        let session = txn.need_session()?;
        let owner = LockOwner { session, owner: wish.owner };
        let range = match wish.family {
            LockFamily::Ranges => wish.range,
            LockFamily::Whole => LockRange::ALL,
        };
        if range.first > range.last {
            return Err(Error::BadLockRange { range }.into());
        }
        let wish = LockRequest { range, ..wish };
        if let Some(kind) = wish.kind {
            check_right(txn, inode, wish.family, kind)?;
        }
        let mut table = LockTable::load(&txn.rows, inode, wish.family)?;
        if let Some(kind) = wish.kind
            && let Some(held) = table.conflicts(owner, range, kind).next()
        {
            return Err(Error::LockConflict { inode, held }.into());
        }
        let of_owner = |table: &LockTable| table.row_of(owner).map_or(0, |row| row.held.len());
        let had = of_owner(&table);
        let before = table.len();
        let weaker = table.set(owner, &wish);
        let has = of_owner(&table);
        if has > had {
            if table.len() > MAX_LOCKS_OF_INODE as usize && table.len() > before {
                return Err(Error::TooManyLocks { inode, limit: MAX_LOCKS_OF_INODE }.into());
            }
            let row: SessionRow = txn.rows.need(&key::session(session))?;
            if row.locks as usize + (has - had) > MAX_LOCKS_OF_SESSION as usize {
                return Err(Error::TooManyLocksHeld { session, limit: MAX_LOCKS_OF_SESSION }.into());
            }
        }
        let row = table.row_of(owner).cloned().unwrap_or_default();
        locks::put(txn, inode, wish.family, owner, &row)?;
        locks::count(txn, owner, has as i64 - had as i64)?;
        if weaker {
            txn.effect(Effect::LocksReleased(inode));
        }
        Ok(Reply::Done)
    }
}

/// Refuses a lock that the caller could not have opened the file for.
fn check_right<V: View>(txn: &Transaction<'_, V>, inode: InodeId, family: LockFamily, kind: LockKind) -> Outcome<()> {
    let place = Where { base: inode, path: Vec::new() };
    let (_, row) = resolve::find_inode(&txn.rows, txn.caller, &place)?;
    let check = |right| txn.caller.check(&row, right, || inode.to_string());
    match (family, kind) {
        (LockFamily::Ranges, LockKind::Read) => check(Right::Read)?,
        (LockFamily::Ranges, LockKind::Write) => check(Right::Write)?,
        // flock(2) asks for nothing but an open file.
        (LockFamily::Whole, _) => check(Right::Read).or_else(|_| check(Right::Write))?,
    }
    Ok(())
}
