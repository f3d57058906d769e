use minicbor::{Decode, Encode};
use types::InodeId;
use types::lock_delegation::{DelegatedLockTable, LockRefusal, MAX_DELEGATED_LOCKS};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Effect, Error, HeldLock, LockFamily, LockRequest, LocksRow, Outcome, Reply};
use crate::rules::locks;
use crate::rules::transaction::Transaction;

/// Ends a lock delegation, and stores the locks that are held under it. They have been granted, so neither the file, nor
/// the caller's rights, nor the session's limit can refuse them.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ReturnLocks {
    #[n(0)]
    pub inode: InodeId,
    #[n(1)]
    pub locks: Vec<LockRequest>,
}

impl Operation for ReturnLocks {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("ReturnLocks").on(self.inode)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let inode = self.inode;
        let session = txn.require_session()?;
        if locks::delegate_of(&txn.rows, inode)? != Some(session) {
            return Err(Error::LocksNotDelegated { inode }.into());
        }
        let table = DelegatedLockTable::new(session, &self.locks).map_err(|refusal| match refusal {
            LockRefusal::Conflict(held) => Error::LockConflict { inode, held },
            LockRefusal::BadRange(range) => Error::BadLockRange { range },
            LockRefusal::Full => Error::TooManyLocks { inode, limit: MAX_DELEGATED_LOCKS as u32 },
        })?;
        let delegate = HeldLock::of_delegation(session).owner;
        locks::put(txn, inode, LockFamily::Ranges, delegate, &LocksRow::default())?;
        for (family, owner, row) in table.rows() {
            locks::put(txn, inode, family, owner, row)?;
        }
        locks::count(txn, delegate, table.range_count() as i64 - 1)?;
        txn.effect(Effect::LocksReleased(inode));
        Ok(Reply::Done)
    }
}
