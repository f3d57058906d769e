use minicbor::{Decode, Encode};
use types::SubscriptionId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, Reply};
use crate::rules::events::replay;
use crate::rules::feeds::subscriptions;
use crate::rules::transaction::Transaction;

/// Makes a subscription send the existing objects after its backlog. Requires the superuser.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ReplayObjects {
    #[n(0)]
    pub id: SubscriptionId,
    /// The beginning of their keys.
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub prefix: Vec<u8>,
}

impl Operation for ReplayObjects {
    fn audit(&self) -> AuditedOperation {
        let prefix = String::from_utf8_lossy(&self.prefix).into_owned();
        AuditedOperation::change("ReplayObjects").on(self.id.to_string()).and(prefix)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let (row, _) = subscriptions::open(&txn.rows, txn.caller, self.id)?;
        replay::append(txn, row, self.prefix.clone(), true)?;
        Ok(Reply::Done)
    }
}
