use minicbor::{Decode, Encode};
use types::ClusterLevel;

use crate::commands::operation::Operation;
use crate::commands::remove_access_key::RemoveAccessKey;
use crate::model::identity::KeyHolder;
use crate::model::limits::MAX_USER_KEYS;
use crate::model::sign_on::LIFECYCLE_SINCE;
use crate::model::{AccessKeyRow, AuditedOperation, Error, Outcome, Reply, Rows, key};
use crate::rules::transaction::Transaction;
use crate::rules::{access_keys, identities, s3_rights, users};

/// Stores an access key. Requires the superuser.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct PutAccessKey {
    #[n(0)]
    pub id: String,
    #[n(1)]
    pub row: AccessKeyRow,
    /// `Some(true)` replaces a key with this id, which ends its temporary credentials. From level 5 on.
    #[n(2)]
    pub replaces: Option<bool>,
}

impl Operation for PutAccessKey {
    fn since_fields(&self) -> ClusterLevel {
        match self.row {
            _ if self.replaces.is_some() => LIFECYCLE_SINCE,
            AccessKeyRow { expires: Some(_), .. }
            | AccessKeyRow { policy: Some(_), .. }
            | AccessKeyRow { suspended: Some(_), .. } => LIFECYCLE_SINCE,
            AccessKeyRow { key_pair: Some(_), .. } => ClusterLevel::new(2),
            _ => ClusterLevel::FIRST,
        }
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("PutAccessKey").on(self.id.clone())
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { id, row, replaces } = self;
        access_keys::check_rights(txn.caller, id)?;
        access_keys::check(id, row, txn.level())?;
        let mut row = AccessKeyRow { created: txn.now, ..row.clone() };
        if let Some(stored) = txn.rows.row::<AccessKeyRow>(&key::access_key(id))? {
            if *replaces != Some(true) {
                return Err(Error::Exists { place: format!("access key {id}") }.into());
            }
            if stored.key_pair.is_some() {
                let reason = "it has a key pair, so it can only be removed".to_owned();
                return Err(Error::BadKeyOptions { id: id.clone(), reason }.into());
            }
            RemoveAccessKey { id: id.clone() }.apply(txn)?;
            // Temporary credentials are bound to this time.
            row.created = s3_rights::change_time(txn, Some(stored.created));
        }
        if let Some(name) = &row.user {
            row.principal = users::require(&txn.rows, name)?.principal;
            if txn.rows.page(&key::keys_of_user(name), MAX_USER_KEYS)?.len() >= MAX_USER_KEYS {
                let name = name.clone();
                let limit = MAX_USER_KEYS as u32;
                return Err(Error::TooManyUserKeys { name, limit }.into());
            }
            txn.mark(key::user_key_index(name, id));
        }
        if let Some(pair) = &row.key_pair {
            identities::register_key(txn, &pair.public, &KeyHolder::AccessKey { id: id.clone() })?;
        }
        txn.put(key::access_key(id), &row);
        Ok(Reply::Done)
    }
}
