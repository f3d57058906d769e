use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::sign_on::{AccountSource, GroupRow};
use crate::model::{AuditedOperation, Outcome, Principal, Reply, Rows, UserRow, key};
use crate::rules::account_imports::{self, ConflictList};
use crate::rules::transaction::Transaction;
use crate::rules::{groups, users};

/// Applies what the leader has read from the directory, and replies with `Reply::Conflicts`. Issued by the leader.
///
/// Each list has at most `MAX_IMPORTED` items. Only accounts whose source is the directory are changed, and never
/// their ids. An account of another source with the same name and id is left unchanged, and is not a conflict.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct SyncDirectory {
    /// The users to add or update, by name. A user that had departed returns.
    #[n(0)]
    pub users: Vec<(String, Principal)>,
    /// The groups to add, with their gids.
    #[n(1)]
    pub groups: Vec<(String, u32)>,
    /// The users that the directory does not list anymore. They are disabled and signed out.
    #[n(2)]
    pub departed_users: Vec<String>,
    /// The groups that the directory does not list anymore. They are removed before new ones are added.
    #[n(3)]
    pub dropped_groups: Vec<String>,
}

impl Operation for SyncDirectory {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("SyncDirectory")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { users, groups, departed_users, dropped_groups } = self;
        txn.caller.check_superuser(|| "the directory".to_owned())?;
        account_imports::check_lengths(&[users.len(), groups.len(), departed_users.len(), dropped_groups.len()])?;
        for name in dropped_groups {
            let row: Option<GroupRow> = txn.rows.row(&key::group(name))?;
            if let Some(row) = row.filter(|row| row.source == AccountSource::Directory) {
                groups::remove(txn, name, &row)?;
            }
        }
        for name in departed_users {
            let row: Option<UserRow> = txn.rows.row(&key::user(name))?;
            if let Some(mut row) = row.filter(|row| follows_directory(row) && row.departed.is_none()) {
                row.departed = Some(txn.now);
                row.sign_out(txn.now);
                users::store(txn, name, &row)?;
            }
        }
        let mut conflicts = ConflictList::default();
        for (name, gid) in groups {
            let row = GroupRow { gid: *gid, source: AccountSource::Directory };
            conflicts.record_group(name, groups::add(txn, name, &row))?;
        }
        for (name, principal) in users {
            conflicts.record_user(name, update_user(txn, name, principal))?;
        }
        Ok(conflicts.into_reply())
    }
}

fn follows_directory(row: &UserRow) -> bool {
    row.source == Some(AccountSource::Directory)
}

fn update_user(txn: &mut Transaction<'_>, name: &str, principal: &Principal) -> Outcome<()> {
    let principal = principal.clone();
    let row = match users::find_with_uid(&txn.rows, name, principal.uid)? {
        None => UserRow { source: Some(AccountSource::Directory), ..UserRow::new(principal, txn.now) },
        Some(row) if follows_directory(&row) => UserRow { principal, departed: None, statement: None, ..row },
        Some(_) => return Ok(()),
    };
    users::store(txn, name, &row)
}
