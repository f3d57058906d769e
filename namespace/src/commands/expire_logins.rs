use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::commands::sign_out::SignOut;
use crate::model::limits::MAX_EXPIRED_LOGINS;
use crate::model::{AuditedOperation, Outcome, Reply};
use crate::rules::logins;
use crate::rules::transaction::Transaction;

/// Runs one step of removing the logins that expired an hour ago, with their sessions. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ExpireLogins {
    #[n(0)]
    pub limit: u32,
}

impl Operation for ExpireLogins {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("ExpireLogins")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let limit = self.limit.clamp(1, MAX_EXPIRED_LOGINS) as usize;
        let keys = logins::removable_logins(&txn.rows, txn.now, limit + 1)?;
        for key in keys.iter().take(limit) {
            SignOut { key: *key }.apply(txn)?;
        }
        Ok(Reply::Step { more: keys.len() > limit })
    }
}
