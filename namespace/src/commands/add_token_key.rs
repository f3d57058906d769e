use minicbor::{Decode, Encode};
use types::Timestamp;
use types::token::Secret;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, Reply, Rows, TokenKeysRow, key};
use crate::rules::transaction::Transaction;

/// Appends a signing key for block tokens. Does nothing if the newest key is no longer `after`. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct AddTokenKey {
    #[n(0)]
    pub secret: Secret,
    #[n(1)]
    pub after: u32,
    /// The cutoff for old keys. Keys that have not signed anything since this time are removed.
    #[n(2)]
    pub unused_since: Timestamp,
}

impl Operation for AddTokenKey {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("AddTokenKey")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let mut row: TokenKeysRow = txn.rows.row(key::TOKEN_KEYS)?.unwrap_or_default();
        if row.newest() == self.after {
            row.add(self.secret.clone(), txn.now, self.unused_since);
            txn.put(key::TOKEN_KEYS.to_vec(), &row);
        }
        Ok(Reply::Done)
    }
}
