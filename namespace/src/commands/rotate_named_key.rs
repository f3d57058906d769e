use encryption::KeyId;
use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::named_key::{KeyVersionRow, MAX_VERSIONS, NamedKeyRow, WrappedSecret};
use crate::model::{AuditedOperation, NamedKeyError, Outcome, Reply, key};
use crate::rules::named_keys;
use crate::rules::transaction::Transaction;

/// Adds a version, which the namenodes have unwrapped, to an encryption key. New content uses it. Requires the superuser.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RotateNamedKey {
    #[n(0)]
    pub key: KeyId,
    /// The next version, to which the wrapped secret is bound.
    #[n(1)]
    pub version: u32,
    #[n(2)]
    pub wrapped: WrappedSecret,
    #[n(3)]
    pub token: u64,
}

impl Operation for RotateNamedKey {
    fn audit(&self) -> AuditedOperation {
        // The operator's request is audited separately.
        AuditedOperation::internal("RotateNamedKey")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { key: id, version, wrapped, token } = self.clone();
        let row = named_keys::load_for_change(txn, id)?;
        if version.checked_sub(1) != row.active_version {
            return named_keys::refuse(NamedKeyError::Outdated);
        }
        if version > MAX_VERSIONS {
            return named_keys::refuse(NamedKeyError::TooManyVersions { name: row.name, limit: MAX_VERSIONS });
        }
        txn.put(key::named_key(id), &NamedKeyRow { active_version: Some(version), ..row });
        txn.put(key::key_version(id, version), &KeyVersionRow { wrapped, token });
        Ok(Reply::Done)
    }
}
