use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, Reply};
use crate::rules::transaction::Transaction;

/// Sets or clears the group whose members are superusers.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetSupergroup {
    #[n(0)]
    pub gid: Option<u32>,
}

impl Operation for SetSupergroup {
    fn audit(&self) -> AuditedOperation {
        let group = self.gid.map_or_else(|| "none".to_owned(), |gid| gid.to_string());
        AuditedOperation::change("SetSupergroup").on(group)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        txn.caller.check_superuser(|| "the supergroup".to_owned())?;
        txn.set_supergroup(self.gid);
        Ok(Reply::Done)
    }
}
