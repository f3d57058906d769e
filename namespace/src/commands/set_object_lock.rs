use minicbor::{Decode, Encode};
use types::VersionId;
use types::versioning::Versioning;

use crate::commands::operation::Operation;
use crate::model::{AuditSubject, AuditedOperation, Error, LockChange, Outcome, Reply};
use crate::rules::bucket::{self, ObjectKey};
use crate::rules::transaction::Transaction;
use crate::rules::versions::{self, KeyVersions, changes, lock};

/// Changes the retention or the legal hold of a version. Requires the owner of the bucket.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetObjectLock {
    #[n(0)]
    pub bucket: String,
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub key: Vec<u8>,
    /// `None` means the current version.
    #[n(2)]
    pub version: Option<VersionId>,
    #[n(3)]
    pub change: LockChange,
}

impl Operation for SetObjectLock {
    fn audit(&self) -> AuditedOperation {
        let name = match self.change {
            LockChange::Retention { .. } => "SetRetention",
            LockChange::LegalHold { .. } => "SetLegalHold",
        };
        AuditedOperation::change(name).on(AuditSubject::key(&self.bucket, &self.key))
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let bucket = bucket::open(&txn.rows, txn.caller, &self.bucket)?;
        let key = ObjectKey::parse(&self.bucket, &self.key)?;
        versions::check_bucket_owner(&txn.rows, txn.caller, bucket.inode, &self.bucket)?;
        if !matches!(versions::versioning(&txn.rows, bucket.inode)?, Some(Versioning::Locking { .. })) {
            return Err(lock::no_object_lock(&key).into());
        }
        let all = KeyVersions::load(&txn.rows, txn.caller, &bucket, &key)?;
        let found = match self.version {
            Some(id) => all.find(&txn.rows, id)?.ok_or_else(|| versions::not_found(&key))?,
            None => all.latest(&txn.rows)?.ok_or_else(|| Error::NotFound { place: key.show() })?,
        };
        changes::change_lock(txn, &bucket, &key, (all, found), self.change)?;
        Ok(Reply::Done)
    }
}
