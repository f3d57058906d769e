use minicbor::{Decode, Encode};
use types::storage_class::StorageClass;

use crate::commands::operation::Operation;
use crate::model::class::{ClassTable, MAX_CLASSES};
use crate::model::{AuditedOperation, Error, Outcome, Reply, StorageClassError, key};
use crate::rules::transaction::Transaction;

/// Defines a storage class, or redefines the one with the same name. Requires the superuser.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct DefineClass {
    #[n(0)]
    pub class: StorageClass,
}

impl Operation for DefineClass {
    fn audit(&self) -> AuditedOperation {
        // The operator's request is audited separately.
        AuditedOperation::internal("DefineClass")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        txn.caller.check_superuser(|| "storage classes".to_owned())?;
        let invalid = |reason: String| Error::from(StorageClassError::Invalid { reason });
        self.class.validate().map_err(|error| invalid(error.to_string()))?;
        let mut table = ClassTable::load(&txn.rows)?;
        match table.classes.iter().position(|class| class.name == self.class.name) {
            Some(index) => table.classes[index] = self.class.clone(),
            None if table.classes.len() < MAX_CLASSES => table.classes.push(self.class.clone()),
            None => return Err(Error::from(StorageClassError::TooMany { limit: MAX_CLASSES as u32 }).into()),
        }
        txn.put(key::CLASSES.to_vec(), &table);
        Ok(Reply::Done)
    }
}
