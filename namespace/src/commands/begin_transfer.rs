use minicbor::{Decode, Encode};
use types::Timestamp;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, PathRef, Reply, path};
use crate::rules::events::transfers;
use crate::rules::snapshots;
use crate::rules::transaction::Transaction;

/// Hides the changes of the session in a directory from subscriptions, until [`EndTransfer`](super::EndTransfer). Requires its owner.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct BeginTransfer {
    #[n(0)]
    pub place: PathRef,
    /// The time in another cluster up to which the transfer copies its changes.
    #[n(1)]
    pub source_time: Option<Timestamp>,
}

impl Operation for BeginTransfer {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("BeginTransfer").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let directory = snapshots::find_directory(&txn.rows, txn.caller, &self.place)?;
        txn.caller.check_owner(&directory, || path::show(&self.place))?;
        transfers::begin(txn, directory.inode, self.source_time)?;
        Ok(Reply::Done)
    }
}
