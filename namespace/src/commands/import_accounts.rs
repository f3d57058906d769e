use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::sign_on::GroupRow;
use crate::model::{AuditedOperation, Outcome, Reply, UserRow};
use crate::rules::account_imports::{self, ConflictList};
use crate::rules::transaction::Transaction;
use crate::rules::{account_ids, groups, users};

/// Adds the users and groups of another cluster, and replies with `Reply::Conflicts`. Issued by the leader for an
/// operator.
///
/// Each list has at most `MAX_IMPORTED` items. An account that exists with the same id is left unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ImportAccounts {
    #[n(0)]
    pub users: Vec<(String, UserRow)>,
    #[n(1)]
    pub groups: Vec<(String, GroupRow)>,
}

impl Operation for ImportAccounts {
    fn audit(&self) -> AuditedOperation {
        // The operator's request is audited separately.
        AuditedOperation::internal("ImportAccounts")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        txn.caller.check_superuser(|| "users and groups".to_owned())?;
        account_imports::check_lengths(&[self.users.len(), self.groups.len()])?;
        let mut conflicts = ConflictList::default();
        for (name, row) in &self.groups {
            conflicts.record_group(name, groups::add(txn, name, row))?;
        }
        for (name, row) in &self.users {
            conflicts.record_user(name, add_user(txn, name, row))?;
        }
        Ok(conflicts.into_reply())
    }
}

fn add_user(txn: &mut Transaction<'_>, name: &str, row: &UserRow) -> Outcome<()> {
    if users::find_with_uid(&txn.rows, name, row.principal.uid)?.is_none() {
        // Times of another cluster mean nothing here.
        let departed = row.departed.map(|_| txn.now);
        users::store(txn, name, &UserRow { created: txn.now, not_before: None, departed, statement: None, ..row.clone() })?;
        account_ids::reserve(txn, row.source.as_ref(), row.principal.uid)?;
    }
    Ok(())
}
