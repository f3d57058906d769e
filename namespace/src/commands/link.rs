use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, PathRef, Reply};
use crate::rules::transaction::Transaction;
use crate::rules::tree;

/// Creates a hard link to a non-directory. The new path must not exist.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Link {
    #[n(0)]
    pub from: PathRef,
    #[n(1)]
    pub to: PathRef,
}

impl Operation for Link {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("Link").on(&self.from).and(&self.to)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let row = tree::add_name(txn, &self.from, &self.to)?;
        Ok(Reply::Attributes { attributes: row.attributes(None) })
    }
}
