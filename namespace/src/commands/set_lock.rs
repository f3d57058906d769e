use minicbor::{Decode, Encode};
use types::InodeId;
use types::lock::LockTable;

use crate::commands::operation::Operation;
use crate::model::limits::{MAX_LOCKS_OF_INODE, MAX_LOCKS_OF_SESSION};
use crate::model::{
    AuditedOperation, Effect, Error, LockFamily, LockKind, LockOwner, LockRange, LockRequest, Outcome, PathRef, Reply,
    Right, Rows, SessionRow, key,
};
use crate::rules::transaction::Transaction;
use crate::rules::{locks, resolve};

/// Locks or unlocks a range of a file for an owner in the session. A conflict is returned as an error, and never
/// blocks. Unlocking succeeds even if the inode no longer exists.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetLock {
    #[n(0)]
    pub inode: InodeId,
    #[n(1)]
    pub request: LockRequest,
    /// Whether the request is retried until it succeeds. Its result is then not stored, and it needs no sequence
    /// number, because locking is idempotent.
    #[n(2)]
    pub wait: bool,
}

impl Operation for SetLock {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("SetLock").on(self.inode)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { inode, request, .. } = *self;
        let session = txn.require_session()?;
        let owner = LockOwner { session, owner: request.owner };
        let range = match request.family {
            LockFamily::Ranges => request.range,
            LockFamily::Whole => LockRange::ALL,
        };
        if range.first > range.last {
            return Err(Error::BadLockRange { range }.into());
        }
        let request = LockRequest { range, ..request };
        if let Some(kind) = request.kind {
            check_right(txn, inode, request.family, kind)?;
        }
        // Other sessions have nothing to unlock.
        if let Some(holder) = locks::delegate_of(&txn.rows, inode)?
            && (request.kind.is_some() || holder == session)
        {
            return Err(Error::LocksDelegated { inode, holder }.into());
        }
        let mut table = locks::load_table(&txn.rows, inode, request.family)?;
        if let Some(kind) = request.kind
            && let Some(conflicting_lock) = table.conflicts(owner, range, kind).next()
        {
            return Err(Error::LockConflict { inode, held: conflicting_lock }.into());
        }
        let count_ranges = |table: &LockTable| table.row_of(owner).map_or(0, |row| row.held.len());
        let old_count = count_ranges(&table);
        let old_total = table.range_count();
        let has_released_locks = table.set(owner, &request);
        let new_count = count_ranges(&table);
        if new_count > old_count {
            if table.range_count() > MAX_LOCKS_OF_INODE as usize && table.range_count() > old_total {
                return Err(Error::TooManyLocks { inode, limit: MAX_LOCKS_OF_INODE }.into());
            }
            let row: SessionRow = txn.rows.require(&key::session(session))?;
            if row.locks as usize + (new_count - old_count) > MAX_LOCKS_OF_SESSION as usize {
                return Err(Error::TooManyLocksHeld { session, limit: MAX_LOCKS_OF_SESSION }.into());
            }
        }
        let row = table.row_of(owner).cloned().unwrap_or_default();
        locks::put(txn, inode, request.family, owner, &row)?;
        locks::count(txn, owner, new_count as i64 - old_count as i64)?;
        if has_released_locks {
            txn.effect(Effect::LocksReleased(inode));
        }
        Ok(Reply::Done)
    }
}

/// Fails unless the caller could open the file in the mode that the lock requires.
fn check_right(txn: &Transaction<'_>, inode: InodeId, family: LockFamily, kind: LockKind) -> Outcome<()> {
    let place = PathRef { base: inode, path: Vec::new() };
    let (_, row) = resolve::find_inode(&txn.rows, txn.caller, &place)?;
    let check = |right| txn.caller.check(&row, right, || inode.to_string());
    match (family, kind) {
        (LockFamily::Ranges, LockKind::Read) => check(Right::Read)?,
        (LockFamily::Ranges, LockKind::Write) => check(Right::Write)?,
        // flock(2) works with any open mode.
        (LockFamily::Whole, _) => check(Right::Read).or_else(|_| check(Right::Write))?,
    }
    Ok(())
}
