use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::named_key::{KeyVersionId, KeyVersionRow, WrappedSecret};
use crate::model::{AuditedOperation, Outcome, Reply, Rows, key};
use crate::rules::named_keys;
use crate::rules::transaction::Transaction;

/// Stores the same secrets under another master key. Skips keys that were destroyed meanwhile. Requires the superuser.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RewrapKeys {
    #[n(0)]
    pub versions: Vec<(KeyVersionId, WrappedSecret)>,
}

impl Operation for RewrapKeys {
    fn audit(&self) -> AuditedOperation {
        // The operator's request is audited separately.
        AuditedOperation::internal("RewrapKeys")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        named_keys::check_manager(txn)?;
        for ((id, version), wrapped) in &self.versions {
            let key = key::key_version(*id, *version);
            if let Some(row) = txn.rows.row::<KeyVersionRow>(&key)? {
                txn.put(key, &KeyVersionRow { wrapped: wrapped.clone(), ..row });
            }
        }
        Ok(Reply::Done)
    }
}
