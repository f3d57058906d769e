use minicbor::{Decode, Encode};

use crate::commands::expire_session::end_sessions_of;
use crate::commands::operation::Operation;
use crate::model::{AccessKeyRow, AuditedOperation, Error, Outcome, Reply, Rows, key};
use crate::rules::access_keys;
use crate::rules::transaction::Transaction;

/// Removes an access key, and ends the sessions of its key pair. Requires the superuser.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RemoveAccessKey {
    #[n(0)]
    pub id: String,
}

impl Operation for RemoveAccessKey {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("RemoveAccessKey").on(self.id.clone())
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let id = &self.id;
        access_keys::check_rights(txn.caller, id)?;
        let Some(row) = txn.rows.row::<AccessKeyRow>(&key::access_key(id))? else {
            return Err(Error::NotFound { place: format!("access key {id}") }.into());
        };
        if let Some(name) = &row.user {
            txn.remove(key::user_key_index(name, id));
        }
        txn.remove(key::access_key(id));
        if let Some(pair) = row.key_pair {
            end_sessions_of(txn, &pair.public)?;
        }
        Ok(Reply::Done)
    }
}
