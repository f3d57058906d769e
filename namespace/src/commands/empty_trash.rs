use minicbor::{Decode, Encode};
use types::TrashId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, Reply};
use crate::rules::transaction::Transaction;
use crate::rules::trash;

/// Permanently deletes one item from a user's trash, or the oldest `limit` items.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct EmptyTrash {
    #[n(0)]
    pub uid: u32,
    #[n(1)]
    pub item: Option<TrashId>,
    #[n(2)]
    pub limit: u32,
}

impl Operation for EmptyTrash {
    fn audit(&self) -> AuditedOperation {
        let subject = self.item.map_or_else(|| "everything".to_owned(), |item| item.to_string());
        AuditedOperation::change("EmptyTrash").on(subject)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        Ok(Reply::Emptied { more: trash::empty(txn, self.uid, self.item, self.limit)? })
    }
}
