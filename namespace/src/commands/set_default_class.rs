use minicbor::{Decode, Encode};
use types::storage_class::ClassId;

use crate::commands::operation::Operation;
use crate::model::class::ClassTable;
use crate::model::{AuditedOperation, Error, Outcome, Reply, key};
use crate::rules::transaction::Transaction;

/// Sets the storage class of all blocks that name none, including existing ones. Requires the superuser.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetDefaultClass {
    #[n(0)]
    pub class: ClassId,
}

impl Operation for SetDefaultClass {
    fn audit(&self) -> AuditedOperation {
        // The operator's request is audited separately.
        AuditedOperation::internal("SetDefaultClass")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        txn.caller.check_superuser(|| "the default storage class".to_owned())?;
        let table = ClassTable::load(&txn.rows)?;
        table.check(self.class).map_err(Error::from)?;
        txn.put(key::CLASSES.to_vec(), &ClassTable { default: self.class, ..table });
        Ok(Reply::Done)
    }
}
