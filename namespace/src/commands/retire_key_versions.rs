use encryption::KeyId;
use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::named_key::NamedKeyRow;
use crate::model::{AuditedOperation, NamedKeyError, Outcome, Reply, key};
use crate::rules::named_keys;
use crate::rules::transaction::Transaction;

/// Closes the old versions of an encryption key to new content, and may delete them. Requires the superuser.
///
/// The leader proposes it twice. Its scan for uses between the two stays valid, because content comes under a closed version
/// only as a copy of other content under it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RetireKeyVersions {
    #[n(0)]
    pub key: KeyId,
    /// The lowest version that stays.
    #[n(1)]
    pub below: u32,
    #[n(2)]
    pub deletes: bool,
    /// The revision that the key must still have: that at which the leader has found no locked version.
    #[n(3)]
    pub revision: Option<u64>,
}

impl Operation for RetireKeyVersions {
    fn audit(&self) -> AuditedOperation {
        // The operator's request is audited separately.
        AuditedOperation::internal("RetireKeyVersions")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let mut row: NamedKeyRow = named_keys::load_for_change(txn, self.key)?;
        if Some(self.below) > row.active_version || self.revision.is_some_and(|revision| revision != row.revision()) {
            return named_keys::refuse(NamedKeyError::Outdated);
        }
        row.min_version = row.min_version.max(Some(self.below));
        if self.deletes {
            for version in row.first_version.unwrap_or(1)..self.below {
                txn.remove(key::key_version(self.key, version));
            }
            row.first_version = row.first_version.max(Some(self.below));
        }
        txn.put(key::named_key(self.key), &row);
        Ok(Reply::Done)
    }
}
