use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::commands::remove_access_key::RemoveAccessKey;
use crate::model::limits::MAX_USER_KEYS;
use crate::model::{AuditedOperation, Error, Outcome, Reply, Rows, UserEdit, UserRow, View, key};
use crate::rules::transaction::Transaction;
use crate::rules::users;

/// Adds, changes or removes a user. Requires the superuser.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct User {
    #[n(0)]
    pub name: String,
    #[n(1)]
    pub order: UserEdit,
}

impl Operation for User {
    fn audit(&self) -> AuditedOperation {
        let operation = match &self.order {
            UserEdit::Add { .. } => "AddUser",
            UserEdit::Change { .. } => "ChangeUser",
            UserEdit::Remove { .. } => "RemoveUser",
        };
        AuditedOperation::change(operation).on(self.name.clone())
    }

    fn apply<V: View>(&self, txn: &mut Transaction<'_, V>) -> Outcome<Reply> {
        let name = &self.name;
        txn.caller.check_superuser(|| format!("user {name}"))?;
        users::check_name(name)?;
        match &self.order {
            UserEdit::Add { principal } => {
                if txn.rows.row::<UserRow>(&key::user(name))?.is_some() {
                    return Err(Error::Exists { place: format!("user {name}") }.into());
                }
                let row = UserRow { principal: principal.clone(), disabled: false, created: txn.now };
                users::check(&txn.rows, name, &row)?;
                txn.put(key::user(name), &row);
            }
            UserEdit::Change { uid, gid, groups, disabled } => {
                let mut row = users::require(&txn.rows, name)?;
                let principal = &mut row.principal;
                principal.uid = uid.unwrap_or(principal.uid);
                principal.gid = gid.unwrap_or(principal.gid);
                if let Some(groups) = groups {
                    principal.groups.clone_from(groups);
                }
                row.disabled = disabled.unwrap_or(row.disabled);
                users::check(&txn.rows, name, &row)?;
                txn.put(key::user(name), &row);
            }
            UserEdit::Remove { with_keys } => {
                users::require(&txn.rows, name)?;
                let index_rows = txn.rows.page(&key::keys_of_user(name), MAX_USER_KEYS)?;
                if !index_rows.is_empty() && !with_keys {
                    let keys = u32::try_from(index_rows.len()).expect("bounded by MAX_USER_KEYS");
                    return Err(Error::UserHasKeys { name: name.to_owned(), keys }.into());
                }
                for (index_key, _) in index_rows {
                    RemoveAccessKey { id: key::access_key_id_of(&index_key)? }.apply(txn)?;
                }
                txn.remove(key::user(name));
            }
        }
        Ok(Reply::Done)
    }
}
