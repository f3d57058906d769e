use minicbor::{Decode, Encode};
use types::ClusterLevel;

use crate::commands::operation::Operation;
use crate::commands::remove_access_key::RemoveAccessKey;
use crate::model::limits::MAX_USER_KEYS;
use crate::model::sign_on::{AccountSource, DirectoryEntry, LIFECYCLE_SINCE};
use crate::model::{AuditedOperation, Error, Outcome, Principal, Reply, Rows, UserEdit, UserRow, key};
use crate::rules::transaction::Transaction;
use crate::rules::{account_ids, group_statements, revocations, s3_rights, user_names, user_renames, users};

/// Adds, changes, renames, signs out or removes a user. Requires the superuser.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct User {
    #[n(0)]
    pub name: String,
    #[n(1)]
    pub order: UserEdit,
}

impl Operation for User {
    fn since_fields(&self) -> ClusterLevel {
        match self.order {
            UserEdit::Add { .. } | UserEdit::Change { .. } | UserEdit::Remove { .. } => ClusterLevel::FIRST,
            UserEdit::SignOut | UserEdit::Trust { .. } | UserEdit::Distrust { .. } => ClusterLevel::SIGN_ON,
            UserEdit::Rename { .. }
            | UserEdit::Release
            | UserEdit::Adopt { .. }
            | UserEdit::SetRights { .. }
            | UserEdit::Allocate { .. } => LIFECYCLE_SINCE,
        }
    }

    fn audit(&self) -> AuditedOperation {
        let operation = match &self.order {
            UserEdit::Add { .. } => "AddUser",
            UserEdit::Change { .. } => "ChangeUser",
            UserEdit::Remove { .. } => "RemoveUser",
            UserEdit::SignOut => "SignOutUser",
            UserEdit::Trust { .. } => "TrustSubject",
            UserEdit::Distrust { .. } => "DistrustSubject",
            UserEdit::Rename { to } => {
                return AuditedOperation::change("RenameUser").on(self.name.clone()).and(to.clone());
            }
            UserEdit::Release => "ReleaseUserName",
            // The operator's request is audited separately.
            UserEdit::Adopt { .. } => return AuditedOperation::internal("AdoptUser"),
            UserEdit::SetRights { .. } => return AuditedOperation::internal("SetUserRights"),
            UserEdit::Allocate { .. } => return AuditedOperation::internal("AllocateUser"),
        };
        AuditedOperation::change(operation).on(self.name.clone())
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let name = &self.name;
        txn.caller.check_superuser(|| format!("user {name}"))?;
        user_names::check(name, txn.level())?;
        match &self.order {
            UserEdit::Add { principal } => add(txn, name, principal.clone())?,
            UserEdit::Allocate { first_id } => {
                let id = account_ids::allocate(txn, *first_id)?;
                add(txn, name, Principal { uid: id, gid: id, groups: Vec::new(), path_check: None, verbatim: None })?;
            }
            UserEdit::SetRights { policies, s3_only } => {
                let mut row = users::require(&txn.rows, name)?;
                let rights = s3_rights::edited(txn, row.rights.as_ref(), policies.as_deref(), *s3_only)?;
                row.set_rights(rights, txn.now);
                users::store(txn, name, &row)?;
            }
            UserEdit::Change { uid, gid, groups, disabled } => {
                let mut row = users::require(&txn.rows, name)?;
                let principal = &mut row.principal;
                principal.uid = uid.unwrap_or(principal.uid);
                principal.gid = gid.unwrap_or(principal.gid);
                if let Some(groups) = groups {
                    principal.groups.clone_from(groups);
                    if txn.level() >= LIFECYCLE_SINCE {
                        group_statements::record_operator(&mut row);
                    }
                }
                row.disabled = disabled.unwrap_or(row.disabled);
                if *disabled == Some(false) && row.departed.is_some() {
                    let reason = "the directory does not list it, so it cannot be enabled".to_owned();
                    return Err(Error::BadUser { name: name.clone(), reason }.into());
                }
                // Enabling the user again must not revive its logins.
                if *disabled == Some(true) && txn.level() >= ClusterLevel::SIGN_ON {
                    row.sign_out(txn.now);
                }
                users::store(txn, name, &row)?;
            }
            UserEdit::SignOut => {
                let mut row = users::require(&txn.rows, name)?;
                row.sign_out(txn.now);
                users::store(txn, name, &row)?;
            }
            UserEdit::Trust { subject } => {
                let mut row = users::require(&txn.rows, name)?;
                if !row.subjects().contains(subject) {
                    row.subjects.get_or_insert_default().push(subject.clone());
                }
                users::store(txn, name, &row)?;
                revocations::lift(txn, subject)?;
            }
            UserEdit::Distrust { subject } => {
                users::check_subject(subject)?;
                let mut row = users::require(&txn.rows, name)?;
                if !row.subjects().contains(subject) {
                    return Err(Error::NotFound { place: format!("subject {subject} of user {name}") }.into());
                }
                row.set_subjects(row.subjects().iter().filter(|other| *other != subject).cloned().collect());
                row.sign_out(txn.now);
                revocations::distrust(txn, subject);
                users::store(txn, name, &row)?;
            }
            UserEdit::Remove { with_keys } => {
                let row = users::require(&txn.rows, name)?;
                let index_rows = txn.rows.page(&key::keys_of_user(name), MAX_USER_KEYS)?;
                if !index_rows.is_empty() && !with_keys {
                    let keys = u32::try_from(index_rows.len()).expect("bounded by MAX_USER_KEYS");
                    return Err(Error::UserHasKeys { name: name.to_owned(), keys }.into());
                }
                for (index_key, _) in index_rows {
                    RemoveAccessKey { id: key::access_key_id_of(&index_key)? }.apply(txn)?;
                }
                revocations::remember_user(txn, name, &row)?;
                users::remove(txn, name, &row)?;
            }
            UserEdit::Rename { to } => user_renames::rename(txn, name, to)?,
            UserEdit::Release => user_renames::release(txn, name)?,
            UserEdit::Adopt { entry } => adopt(txn, name, entry)?,
        }
        Ok(Reply::Done)
    }
}

fn add(txn: &mut Transaction<'_>, name: &str, principal: Principal) -> Outcome<()> {
    if txn.rows.row::<UserRow>(&key::user(name))?.is_some() {
        return Err(Error::Exists { place: format!("user {name}") }.into());
    }
    users::store(txn, name, &UserRow::new(principal, txn.now))
}

/// Makes a user follow the directory. It has no groups until the directory lists some, because no token will withdraw the old ones.
fn adopt(txn: &mut Transaction<'_>, name: &str, entry: &DirectoryEntry) -> Outcome<()> {
    let mut row = users::require(&txn.rows, name)?;
    row.source = Some(AccountSource::Directory);
    row.entry = Some(entry.clone());
    row.principal.groups.clear();
    row.statement = None;
    users::store(txn, name, &row)
}
