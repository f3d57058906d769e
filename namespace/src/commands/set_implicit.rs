use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, PathRef, Reply, path};
use crate::rules::transaction::Transaction;
use crate::rules::{bucket, snapshots};

/// Sets whether a directory exists only for the keys in it, and so is not an object itself. Requires its owner.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetImplicit {
    #[n(0)]
    pub place: PathRef,
    #[n(1)]
    pub is_implicit: bool,
}

impl Operation for SetImplicit {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("SetImplicit").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let row = snapshots::find_directory(&txn.rows, txn.caller, &self.place)?;
        txn.caller.check_owner(&row, || path::show(&self.place))?;
        bucket::set_implicit(txn, row.inode, self.is_implicit)?;
        Ok(Reply::Done)
    }
}
