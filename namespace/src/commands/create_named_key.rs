use encryption::KeyId;
use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::named_key::{
    KeyChoosers, KeyVersionRow, MAX_KEYS, NamedKeyRow, NamedKeyState, WrappedSecret, check_name,
};
use crate::model::{AuditedOperation, Error, NamedKeyError, Outcome, Reply, key};
use crate::rules::named_keys;
use crate::rules::transaction::Transaction;

/// Creates an encryption key with its first version, which the namenodes have unwrapped. Requires the superuser.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct CreateNamedKey {
    /// The next id. The leader chooses it, because the wrapped secret is bound to it.
    #[n(0)]
    pub key: KeyId,
    #[n(1)]
    pub name: String,
    #[n(2)]
    pub choosers: KeyChoosers,
    #[n(3)]
    pub wrapped: WrappedSecret,
    #[n(4)]
    pub token: u64,
}

impl Operation for CreateNamedKey {
    fn audit(&self) -> AuditedOperation {
        // The operator's request is audited separately.
        AuditedOperation::internal("CreateNamedKey")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { key: id, name, choosers, wrapped, token } = self.clone();
        named_keys::check_manager(txn)?;
        check_name(&name).and_then(|()| choosers.check()).map_err(Error::from)?;
        named_keys::free_name(txn, &name)?;
        let count = txn.system.encryption_keys.unwrap_or(0);
        if count >= MAX_KEYS {
            return named_keys::refuse(NamedKeyError::TooManyKeys { limit: MAX_KEYS });
        }
        if id.get() != count + 1 {
            return named_keys::refuse(NamedKeyError::Outdated);
        }
        txn.system.encryption_keys = Some(id.get());
        txn.put(key::named_key_id(&name), &id);
        let row = NamedKeyRow {
            id,
            name,
            state: NamedKeyState::Enabled,
            active_version: Some(1),
            choosers,
            created: txn.now,
            revision: None,
            min_version: None,
            first_version: None,
            aliases: None,
        };
        txn.put(key::named_key(id), &row);
        txn.put(key::key_version(id, 1), &KeyVersionRow { wrapped, token });
        Ok(Reply::Done)
    }
}
