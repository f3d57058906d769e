use minicbor::{Decode, Encode};

use crate::commands::expire_session::end_sessions_of;
use crate::commands::operation::Operation;
use crate::model::identity::PublicKey;
use crate::model::{AuditedOperation, Outcome, Reply};
use crate::rules::logins;
use crate::rules::transaction::Transaction;

/// Removes the login of a key, if it has one, and ends its sessions. Issued by the leader for the holder of the key.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SignOut {
    #[n(0)]
    pub key: PublicKey,
}

impl Operation for SignOut {
    fn audit(&self) -> AuditedOperation {
        // The client's request is audited separately.
        AuditedOperation::internal("SignOut")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        txn.caller.check_superuser(|| "a login".to_owned())?;
        if logins::remove(txn, &self.key)? {
            end_sessions_of(txn, &self.key)?;
        }
        Ok(Reply::Done)
    }
}
