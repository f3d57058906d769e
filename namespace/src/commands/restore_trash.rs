use minicbor::{Decode, Encode};
use types::TrashId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, DirectoryRow, InodeBody, Outcome, PathRef, Reply, Rows, key};
use crate::rules::transaction::Transaction;
use crate::rules::trash;

/// Restores an item from the trash.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RestoreTrash {
    /// The owner of the item.
    #[n(0)]
    pub uid: u32,
    #[n(1)]
    pub item: TrashId,
    /// The destination, or `None` for the original path.
    #[n(2)]
    pub to: Option<PathRef>,
    /// Whether to create missing parents.
    #[n(3)]
    pub parents: bool,
}

impl Operation for RestoreTrash {
    fn audit(&self) -> AuditedOperation {
        let operation = AuditedOperation::change("RestoreTrash").on(self.item.to_string());
        match &self.to {
            Some(to) => operation.and(to),
            None => operation,
        }
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let row = trash::restore(txn, (self.uid, self.item), self.to.as_ref(), self.parents)?;
        let directory = match row.body {
            InodeBody::Directory => Some(txn.rows.require::<DirectoryRow>(&key::directory(row.inode))?),
            InodeBody::File(_) | InodeBody::Symlink(_) | InodeBody::Special(_) => None,
        };
        Ok(Reply::Attributes { attributes: row.attributes(directory.as_ref()) })
    }
}
