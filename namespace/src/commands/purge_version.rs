use minicbor::{Decode, Encode};
use types::{InodeId, VersionId};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, PathRef, Reply};
use crate::rules::transaction::Transaction;
use crate::rules::versions::import::{BucketDirectory, TransferredKey};

/// Deletes a noncurrent version or a marker for a mirror, without making another one current. Requires the owner of the bucket.
///
/// It overrides the protections that this owner can lift: a legal hold, and a retention in governance mode.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct PurgeVersion {
    /// The directory of the bucket.
    #[n(0)]
    pub bucket: InodeId,
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub key: Vec<u8>,
    #[n(2)]
    pub version: VersionId,
}

impl Operation for PurgeVersion {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("PurgeVersion")
            .on(&PathRef { base: self.bucket, path: self.key.clone() })
            .and(self.version.to_string())
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let bucket = BucketDirectory::of_owner(&txn.rows, txn.caller, self.bucket)?;
        TransferredKey::open(txn, bucket, &self.key)?.purge(txn, self.version)?;
        Ok(Reply::Done)
    }
}
