use std::time::Duration;

use minicbor::{Decode, Encode};

use crate::commands::delete;
use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, DirectoryRow, Error, InodeBody, Outcome, PathRef, Reply, Rows, key, path};
use crate::rules::transaction::Transaction;
use crate::rules::{trash, tree};

/// Moves an entry to the caller's trash. If the file has another name in the tree, the name is simply removed.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Trash {
    #[n(0)]
    pub place: PathRef,
    #[n(1)]
    pub recursive: bool,
    /// The time for which the item is kept. Zero deletes it immediately.
    #[n(2)]
    pub keep_nanos: u64,
}

impl Operation for Trash {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("Trash").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { ref place, recursive, keep_nanos } = *self;
        let (slot, row) = delete::resolve_for_removal(txn, place, recursive)?;
        if keep_nanos == 0 || trash::has_other_names(&txn.rows, &slot, &row)? {
            tree::detach(txn, place, &slot, &row, recursive)?;
            return Ok(Reply::Done);
        }
        if !recursive && row.body == InodeBody::Directory {
            let directory: DirectoryRow = txn.rows.require(&key::directory(row.inode))?;
            if directory.usage.entries > 0 {
                return Err(Error::NotEmpty { place: path::show(place) }.into());
            }
        }
        let (item, due) = trash::put(txn, &slot, row, Duration::from_nanos(keep_nanos))?;
        Ok(Reply::Trashed { item, due })
    }
}
