use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{
    AuditedOperation, DirectoryRow, Error, InodeBody, Outcome, OwnerAndMode, PathRef, Reply, Rows, key, path,
};
use crate::rules::transaction::Transaction;
use crate::rules::{bucket, resolve, tree};

/// Creates a directory.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Mkdir {
    #[n(0)]
    pub place: PathRef,
    #[n(1)]
    pub ownership: OwnerAndMode,
    /// Whether to create missing parents, and to accept an existing directory.
    #[n(2)]
    pub parents: bool,
}

impl Operation for Mkdir {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("Mkdir").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { ref place, ownership, parents } = *self;
        tree::check_mode(ownership.mode)?;
        let ownership = txn.caller.ownership(ownership);
        let slot = if parents {
            tree::slot_with_parents(txn, place, (ownership.uid, ownership.gid), Some(ownership))?
        } else {
            resolve::slot(&txn.rows, txn.caller, place)?
        };
        let row = match txn.rows.entry(slot.directory, &slot.name)? {
            None => {
                tree::check_add(txn, place, &slot)?;
                tree::add_directory(txn, &slot, ownership)?
            }
            Some(row) if parents && row.body == InodeBody::Directory => {
                // An explicitly requested directory must not be pruned.
                bucket::set_implicit(txn, row.inode, false)?;
                row
            }
            Some(row) if parents && matches!(row.body, InodeBody::Symlink(_)) => {
                return Err(resolve::not_a_directory(place, resolve::count(place)?, &row).into());
            }
            Some(_) => return Err(Error::Exists { place: path::show(place) }.into()),
        };
        let directory: DirectoryRow = txn.rows.require(&key::directory(row.inode))?;
        Ok(Reply::Attributes { attributes: row.attributes(Some(&directory)) })
    }
}
