use minicbor::{Decode, Encode};
use types::ClusterLevel;
use types::storage_class::ClassId;

use crate::commands::operation::{Operation, level_3_if};
use crate::model::limits::MAX_XATTR_VALUE;
use crate::model::{AuditSubject, AuditedOperation, Error, Outcome, Reply, UploadRow, key};
use crate::rules::bucket::{self, ObjectKey};
use crate::rules::transaction::Transaction;
use crate::rules::{classes, upload};

/// Starts a multipart upload. The object is invisible until the upload is completed.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct CreateUpload {
    #[n(0)]
    pub bucket: String,
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub key: Vec<u8>,
    /// Opaque metadata that is stored with the upload.
    #[n(2)]
    #[cbor(with = "minicbor::bytes")]
    pub properties: Vec<u8>,
    /// The class of the object and of all its blocks. Needs level 3.
    #[n(3)]
    pub class: Option<ClassId>,
}

impl Operation for CreateUpload {
    fn since_fields(&self) -> ClusterLevel {
        level_3_if(self.class.is_some())
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("CreateUpload").on(AuditSubject::key(&self.bucket, &self.key))
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let name = &self.key;
        let bucket_row = bucket::open(&txn.rows, txn.caller, &self.bucket)?;
        let key = ObjectKey::parse(&self.bucket, name)?;
        upload::check_put(&txn.rows, txn.caller, &bucket_row, &key)?;
        if self.properties.len() > MAX_XATTR_VALUE {
            let place = key.show();
            let name = "properties".to_owned();
            let limit = MAX_XATTR_VALUE as u64;
            return Err(Error::XattrTooLarge { place, name, limit }.into());
        }
        classes::check(&txn.rows, self.class)?;
        let id = txn.next_inode();
        let initiated = txn.now;
        let (uid, gid) = txn.caller.ids();
        let row = UploadRow {
            initiated,
            uid,
            gid,
            properties: self.properties.clone(),
            class: self.class,
            cipher: txn.cipher.get(),
            is_key_chosen: txn.cipher.is_chosen,
        };
        txn.put(key::upload(bucket_row.inode, name, id), &row);
        Ok(Reply::Upload { id, initiated })
    }
}
