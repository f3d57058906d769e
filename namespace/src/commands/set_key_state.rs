use encryption::KeyId;
use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::named_key::NamedKeyState;
use crate::model::{AuditedOperation, NamedKeyError, Outcome, Reply, key};
use crate::rules::named_keys;
use crate::rules::transaction::Transaction;

/// Enables, disables or destroys an encryption key. Requires the superuser. The leader checks object lock before it proposes a
/// destruction, because that needs a full scan.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetKeyState {
    #[n(0)]
    pub key: KeyId,
    #[n(1)]
    pub state: NamedKeyState,
    /// The revision that the key must still have: that at which the leader has found no locked version.
    #[n(2)]
    pub revision: Option<u64>,
}

impl Operation for SetKeyState {
    fn audit(&self) -> AuditedOperation {
        // The operator's request is audited separately.
        AuditedOperation::internal("SetKeyState")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let mut row = named_keys::load_for_change(txn, self.key)?;
        if self.revision.is_some_and(|revision| revision != row.revision()) {
            return named_keys::refuse(NamedKeyError::Outdated);
        }
        if self.state == NamedKeyState::Destroyed {
            if row.state != NamedKeyState::Disabled {
                return named_keys::refuse(NamedKeyError::NotDisabled { name: row.name });
            }
            for version in 1..=row.active_version.take().unwrap_or(0) {
                txn.remove(key::key_version(self.key, version));
            }
        }
        row.state = self.state;
        txn.put(key::named_key(self.key), &row.into_next_revision());
        Ok(Reply::Done)
    }
}
