use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, PathRef, Reply, path};
use crate::rules::transaction::Transaction;
use crate::rules::{resolve, xattr};

/// Removes an extended attribute.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RemoveXattr {
    #[n(0)]
    pub place: PathRef,
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub name: Vec<u8>,
}

impl Operation for RemoveXattr {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("RemoveXattr").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let (location, mut row) = resolve::find_inode(&txn.rows, txn.caller, &self.place)?;
        xattr::remove(txn, &mut row, &self.name, || path::show(&self.place))?;
        xattr::save(txn, &location, row)?;
        Ok(Reply::Done)
    }
}
