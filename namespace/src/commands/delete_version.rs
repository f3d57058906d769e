use std::time::Duration;

use minicbor::{Decode, Encode};
use types::{ClusterLevel, VersionId};

use crate::commands::operation::Operation;
use crate::model::{AuditSubject, AuditedOperation, ObjectCondition, Outcome, Reply};
use crate::rules::bucket::{self, ObjectKey};
use crate::rules::transaction::Transaction;
use crate::rules::versions::{self, KeyVersions, changes};

/// The level from which [`versions::check_purge`] applies.
const PURGE_CHECK_SINCE: ClusterLevel = ClusterLevel::new(4);

/// Deletes one version of an object, or a delete marker, permanently. It succeeds if the version does not exist.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct DeleteVersion {
    #[n(0)]
    pub bucket: String,
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub key: Vec<u8>,
    #[n(2)]
    pub version: VersionId,
    #[n(3)]
    pub condition: Option<ObjectCondition>,
    #[n(4)]
    pub bypass_governance: bool,
    /// In a bucket without versioning, the superuser can restore the object for this long.
    #[n(5)]
    pub keep_nanos: u64,
}

impl Operation for DeleteVersion {
    fn audit(&self) -> AuditedOperation {
        let operation = AuditedOperation::change("DeleteVersion").on(AuditSubject::key(&self.bucket, &self.key));
        operation.and(self.version.to_string())
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let bucket = bucket::open(&txn.rows, txn.caller, &self.bucket)?;
        let key = ObjectKey::parse(&self.bucket, &self.key)?;
        let all = KeyVersions::load(&txn.rows, txn.caller, &bucket, &key)?;
        let found = all.find(&txn.rows, self.version)?;
        let file = found.as_ref().and_then(|found| found.file.as_ref());
        bucket::check(self.condition.as_ref(), file.map(|(_, row)| row), &key)?;
        let Some(found) = found else { return Ok(Reply::Done) };
        let version = found.version;
        if key.is_directory || changes::versioning_of(txn, &bucket)?.is_none() {
            changes::delete_current(txn, &bucket, &key, found.file, Duration::from_nanos(self.keep_nanos), None)?;
        } else {
            if txn.level() >= PURGE_CHECK_SINCE {
                versions::check_purge(&txn.rows, txn.caller, &found, &bucket, &key)?;
            }
            changes::delete_version(txn, &bucket, &key, (all, found), self.bypass_governance)?;
        }
        Ok(Reply::Version { version })
    }
}
