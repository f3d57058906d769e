use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, EntryRef, Error, InodeBody, InodeRow, Outcome, PathRef, Reply, path};
use crate::rules::transaction::Transaction;
use crate::rules::{resolve, tree};

/// Detaches a file or subtree atomically. Its contents are freed later in bounded `GcStep`s. A writer of an affected
/// file loses its lease at the latest when garbage collection reaches it, and its writes until then are lost.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Delete {
    #[n(0)]
    pub place: PathRef,
    /// Whether a non-empty directory may be removed.
    #[n(1)]
    pub recursive: bool,
}

impl Operation for Delete {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("Delete").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let (slot, row) = resolve_for_removal(txn, &self.place, self.recursive)?;
        tree::detach(txn, &self.place, &slot, &row, self.recursive)?;
        Ok(Reply::Done)
    }
}

/// Resolves a path, and checks that the caller may remove it.
pub(super) fn resolve_for_removal(
    txn: &Transaction<'_>,
    place: &PathRef,
    recursive: bool,
) -> Outcome<(EntryRef, InodeRow)> {
    let (slot, row) = resolve::find(&txn.rows, txn.caller, place)?;
    if slot.is_root() {
        return Err(Error::RootFixed.into());
    }
    tree::check_remove(txn, place, &slot, &row)?;
    if recursive && row.body == InodeBody::Directory {
        txn.caller.check_remove_below(&txn.rows, &row, &path::show(place))?;
    }
    Ok((slot, row))
}
