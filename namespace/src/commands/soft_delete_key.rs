use std::time::Duration;

use minicbor::{Decode, Encode};
use types::ClusterLevel;

use crate::commands::delete_key;
use crate::commands::operation::Operation;
use crate::model::{AuditSubject, AuditedOperation, ObjectCondition, ObjectOrigin, Outcome, Reply};
use crate::rules::transaction::Transaction;

/// Removes an object like `DeleteKey`. The superuser can restore it for `keep_nanos` from the trash of uid `u32::MAX`.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SoftDeleteKey {
    #[n(0)]
    pub bucket: String,
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub key: Vec<u8>,
    #[n(2)]
    pub condition: Option<ObjectCondition>,
    #[n(3)]
    pub keep_nanos: u64,
    /// The origin of the delete marker.
    #[n(4)]
    pub origin: Option<ObjectOrigin>,
}

impl Operation for SoftDeleteKey {
    fn since_fields(&self) -> ClusterLevel {
        self.origin.map_or(ClusterLevel::FIRST, |_| ObjectOrigin::SINCE)
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("DeleteKey").on(AuditSubject::key(&self.bucket, &self.key))
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let retention = Duration::from_nanos(self.keep_nanos);
        delete_key::delete(txn, &self.bucket, &self.key, self.condition.as_ref(), retention, self.origin)
    }
}
