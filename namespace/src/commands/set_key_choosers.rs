use encryption::KeyId;
use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::named_key::{KeyChoosers, NamedKeyRow};
use crate::model::{AuditedOperation, Error, Outcome, Reply, key};
use crate::rules::named_keys;
use crate::rules::transaction::Transaction;

/// Replaces the users who may choose an encryption key. Requires the superuser.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetKeyChoosers {
    #[n(0)]
    pub key: KeyId,
    #[n(1)]
    pub choosers: KeyChoosers,
}

impl Operation for SetKeyChoosers {
    fn audit(&self) -> AuditedOperation {
        // The operator's request is audited separately.
        AuditedOperation::internal("SetKeyChoosers")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let row = named_keys::load_for_change(txn, self.key)?;
        self.choosers.check().map_err(Error::from)?;
        txn.put(key::named_key(self.key), &NamedKeyRow { choosers: self.choosers.clone(), ..row });
        Ok(Reply::Done)
    }
}
