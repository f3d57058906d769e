use std::time::Duration;

use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditSubject, AuditedOperation, ObjectCondition, ObjectOrigin, Outcome, Reply};
use crate::rules::bucket::{self, ObjectKey};
use crate::rules::transaction::Transaction;
use crate::rules::versions::changes;

/// Removes the object at a key, and the implicit directories that it leaves empty. A missing object is not an error,
/// unless a condition requires one. In a bucket with versioning it adds a delete marker.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct DeleteKey {
    #[n(0)]
    pub bucket: String,
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub key: Vec<u8>,
    #[n(2)]
    pub condition: Option<ObjectCondition>,
}

impl Operation for DeleteKey {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("DeleteKey").on(AuditSubject::key(&self.bucket, &self.key))
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        delete(txn, &self.bucket, &self.key, self.condition.as_ref(), Duration::ZERO, None)
    }
}

/// Deletes the object at a key. The superuser can restore it for the duration `retention`.
pub(super) fn delete(
    txn: &mut Transaction<'_>,
    name: &str,
    key: &[u8],
    condition: Option<&ObjectCondition>,
    retention: Duration,
    origin: Option<ObjectOrigin>,
) -> Outcome<Reply> {
    let bucket = bucket::open(&txn.rows, txn.caller, name)?;
    let key = ObjectKey::parse(name, key)?;
    let current_object = bucket::lookup(&txn.rows, txn.caller, &bucket, &key)?;
    bucket::check(condition, current_object.as_ref().map(|(_, row)| row), &key)?;
    let marker = changes::delete_current(txn, &bucket, &key, current_object, retention, origin)?;
    Ok(marker.map_or(Reply::Done, |version| Reply::Version { version }))
}
