use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::sign_on::{AccountSource, GroupRow, LIFECYCLE_SINCE};
use crate::model::{AuditedOperation, Outcome, Reply, UserRow};
use crate::rules::account_imports::{self, ConflictList};
use crate::rules::transaction::Transaction;
use crate::rules::{account_ids, groups, users};

/// Adds the users and groups of another cluster, and replies with `Reply::Conflicts`. Issued by the leader for an
/// operator.
///
/// Each list has at most `MAX_IMPORTED` items. An account that exists with the same id is left unchanged, except that from
/// level 5 a user that is disabled or has departed there becomes so here.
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
        if txn.level() >= LIFECYCLE_SINCE {
            let uids = self.users.iter().map(|(_, row)| row.principal.uid);
            account_ids::claim_block(txn, &Vec::from_iter(uids.chain(self.groups.iter().map(|(_, row)| row.gid))))?;
        }
        let mut conflicts = ConflictList::default();
        for (name, row) in &self.groups {
            conflicts.record_group(name, groups::add(txn, name, row))?;
        }
        for (name, row) in &self.users {
            conflicts.record_user(name, import_user(txn, name, row))?;
        }
        Ok(conflicts.into_reply())
    }
}

fn import_user(txn: &mut Transaction<'_>, name: &str, imported: &UserRow) -> Outcome<()> {
    // Times of another cluster mean nothing here.
    let departed = imported.departed.map(|_| txn.now);
    match users::find_with_uid(&txn.rows, name, imported.principal.uid)? {
        None => {
            let row = UserRow { created: txn.now, not_before: None, departed, statement: None, ..imported.clone() };
            users::store(txn, name, &row)?;
            Ok(account_ids::reserve(txn, row.source.as_ref(), row.principal.uid)?)
        }
        // An export has no times, so it cannot show that a user was enabled after it was disabled here.
        Some(mut row) if imported.is_disabled() && !row.is_disabled() && txn.level() >= LIFECYCLE_SINCE => {
            // Only the directory ends a departure, so any other user must remain one that an operator can enable.
            row.departed = departed.filter(|_| row.source == Some(AccountSource::Directory));
            row.disabled = imported.disabled || row.departed.is_none();
            row.sign_out(txn.now);
            users::store(txn, name, &row)
        }
        Some(_) => Ok(()),
    }
}
