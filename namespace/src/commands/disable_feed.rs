use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, FeedError, Outcome, PathRef, Reply, path};
use crate::rules::transaction::Transaction;
use crate::rules::{feeds, snapshots};

/// Ends the change feed of a directory. All its cursors expire. Requires the owner.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct DisableFeed {
    #[n(0)]
    pub place: PathRef,
}

impl Operation for DisableFeed {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("DisableFeed").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let directory = snapshots::find_directory(&txn.rows, txn.caller, &self.place)?;
        if feeds::changeable(txn, &directory, &self.place)?.is_none() {
            return Err(FeedError::NoFeed { place: path::show(&self.place) }.into());
        }
        feeds::disable(txn, directory.inode)?;
        Ok(Reply::Done)
    }
}
