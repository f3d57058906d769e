use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::s3_rights::NamedPolicyRow;
use crate::model::{AuditedOperation, Outcome, Reply, Rows, key};
use crate::rules::s3_rights;
use crate::rules::transaction::Transaction;

/// Adds, replaces or removes a named policy. Issued by the leader for an operator.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetNamedPolicy {
    #[n(0)]
    pub name: String,
    /// `None` removes the policy, which must not be attached.
    #[n(1)]
    pub document: Option<String>,
}

impl Operation for SetNamedPolicy {
    fn audit(&self) -> AuditedOperation {
        // The operator's request is audited separately.
        AuditedOperation::internal("SetNamedPolicy")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let name = &self.name;
        txn.caller.check_superuser(|| format!("policy {name}"))?;
        let stored: Option<NamedPolicyRow> = txn.rows.row(&key::named_policy(name))?;
        match &self.document {
            None => s3_rights::remove_policy(txn, name)?,
            Some(document) if stored.as_ref().is_some_and(|row| row.document == *document) => {}
            Some(document) => {
                let changed = s3_rights::change_time(txn, stored.map(|row| row.changed));
                s3_rights::store_policy(txn, name, &NamedPolicyRow { document: document.clone(), changed })?;
            }
        }
        Ok(Reply::Done)
    }
}
