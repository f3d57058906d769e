use minicbor::{Decode, Encode};
use types::InodeId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Effect, Error, LockFamily, LockOwner, LocksRow, Outcome, Reply, Rows, key};
use crate::rules::locks;
use crate::rules::transaction::Transaction;

/// Releases all locks of one owner on an inode, in both families, as close(2) does.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ReleaseLocks {
    #[n(0)]
    pub inode: InodeId,
    #[n(1)]
    pub owner: u64,
}

impl Operation for ReleaseLocks {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("ReleaseLocks").on(self.inode)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { inode, owner } = *self;
        let owner = LockOwner { session: txn.require_session()?, owner };
        if locks::delegate_of(&txn.rows, inode)? == Some(owner.session) {
            return Err(Error::LocksDelegated { inode, holder: owner.session }.into());
        }
        let mut released_count = 0;
        for family in [LockFamily::Ranges, LockFamily::Whole] {
            let row: Option<LocksRow> = txn.rows.row(&key::lock(inode, family, owner))?;
            if let Some(row) = row {
                released_count += row.held.len();
                locks::put(txn, inode, family, owner, &LocksRow::default())?;
            }
        }
        if released_count > 0 {
            locks::count(txn, owner, -(released_count as i64))?;
            txn.effect(Effect::LocksReleased(inode));
        }
        Ok(Reply::Done)
    }
}
