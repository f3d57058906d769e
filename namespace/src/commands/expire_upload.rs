use minicbor::{Decode, Encode};
use types::InodeId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, Reply, Rows, UploadRow, key};
use crate::rules::transaction::Transaction;
use crate::rules::upload;

/// Aborts an upload that was abandoned or whose bucket no longer exists. Does nothing if it has already ended. Issued
/// by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ExpireUpload {
    /// The directory of the bucket.
    #[n(0)]
    pub directory: InodeId,
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub key: Vec<u8>,
    #[n(2)]
    pub id: InodeId,
}

impl Operation for ExpireUpload {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("ExpireUpload")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let upload_key = key::upload(self.directory, &self.key, self.id);
        if txn.rows.row::<UploadRow>(&upload_key)?.is_some() {
            upload::end(txn, upload_key, self.id)?;
        }
        Ok(Reply::Done)
    }
}
