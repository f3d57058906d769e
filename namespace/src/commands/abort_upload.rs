use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::upload::AbortedUploadRow;
use crate::model::{AuditSubject, AuditedOperation, Outcome, Reply, Rows, UploadName, key};
use crate::rules::transaction::Transaction;
use crate::rules::{bucket, upload};

/// Gives up an upload: its parts are removed. Succeeds again for an upload that was aborted recently.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct AbortUpload {
    #[n(0)]
    pub upload: UploadName,
}

impl Operation for AbortUpload {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("AbortUpload").on(AuditSubject::key(&self.upload.bucket, &self.upload.key))
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let name = &self.upload;
        let aborted =
            AbortedUploadRow { directory: bucket::open(&txn.rows, txn.caller, &name.bucket)?.inode, id: name.id };
        if txn.rows.row(&key::aborted_upload(name.id))? == Some(aborted) {
            return Ok(Reply::Done);
        }
        let (bucket, key, row) = upload::find(&txn.rows, txn.caller, name)?;
        upload::check_manage(&txn.rows, txn.caller, &bucket, &key, &row)?;
        upload::end(txn, key::upload(bucket.inode, &name.key, name.id), name.id)?;
        if txn.level() >= AbortedUploadRow::SINCE {
            txn.put(key::aborted_upload(name.id), &aborted);
        }
        Ok(Reply::Done)
    }
}
