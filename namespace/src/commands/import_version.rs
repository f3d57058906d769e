use minicbor::{Decode, Encode};
use types::{InodeId, Timestamp};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, FileVersion, Outcome, PathRef, Reply, VersionRow};
use crate::rules::transaction::Transaction;
use crate::rules::versions::import::{BucketDirectory, TransferredKey};

/// Adds the copy of a noncurrent version or a delete marker to a key, or updates it. Requires the owner of the bucket.
///
/// It returns the attributes of the version, unless that is a marker or its content is still needed.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ImportVersion {
    /// The directory of the bucket.
    #[n(0)]
    pub bucket: InodeId,
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub key: Vec<u8>,
    #[n(2)]
    pub original: FileVersion,
    /// The time at which the version became noncurrent, or at which the marker was created.
    #[n(3)]
    pub since: Timestamp,
    /// The creator of a delete marker.
    #[n(4)]
    pub marker_uid: Option<u32>,
    /// A file of the caller that becomes the version.
    #[n(5)]
    pub content: Option<PathRef>,
}

impl Operation for ImportVersion {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("ImportVersion")
            .on(&PathRef { base: self.bucket, path: self.key.clone() })
            .and(self.original.id.to_string())
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let bucket = BucketDirectory::of_owner(&txn.rows, txn.caller, self.bucket)?;
        let mut key = TransferredKey::open(txn, bucket, &self.key)?;
        if let Some(uid) = self.marker_uid {
            key.import_marker(txn, self.original, VersionRow::marker(self.since, uid))?;
            return Ok(Reply::Done);
        }
        let version = key.import_file(txn, self.original, self.since, self.content.as_ref())?;
        Ok(version.map_or(Reply::Done, |row| Reply::Attributes { attributes: row.attributes(None) }))
    }
}
