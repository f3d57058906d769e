use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{
    AuditSubject, AuditedOperation, BucketLayout, BucketRow, DirectoryRow, Error, InodeBody, Outcome, OwnerAndMode,
    PathRef, Reply, Right, Rows, key, path,
};
use crate::rules::bucket;
use crate::rules::feeds::subscriptions;
use crate::rules::transaction::Transaction;
use crate::rules::{resolve, tree};

/// Turns a directory into a bucket, creating the directory if necessary. An existing one must belong to the caller.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct CreateBucket {
    #[n(0)]
    pub bucket: String,
    #[n(1)]
    pub place: PathRef,
    #[n(2)]
    pub ownership: OwnerAndMode,
}

impl Operation for CreateBucket {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("CreateBucket").on(AuditSubject::bucket(&self.bucket)).and(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { bucket: ref name, ref place, ownership } = *self;
        check_name(name)?;
        if bucket::find(&txn.rows, name)?.is_some() {
            return Err(Error::Exists { place: format!("bucket {name}") }.into());
        }
        tree::check_mode(ownership.mode)?;
        let slot = resolve::slot(&txn.rows, txn.caller, place)?;
        let row = match txn.rows.entry(slot.directory, &slot.name)? {
            None => {
                tree::check_add(txn, place, &slot)?;
                tree::add_directory(txn, &slot, txn.caller.ownership(ownership))?
            }
            Some(row) if row.body == InodeBody::Directory => {
                txn.caller.check_owner(&row, || path::show(place))?;
                txn.caller.check(&row, Right::Write, || path::show(place))?;
                row
            }
            Some(_) => return Err(Error::NotDirectory { place: path::show(place) }.into()),
        };
        // The directory of an earlier bucket of this name may be restored, and must not report under the name.
        subscriptions::close(txn, |subscription| subscription.bucket == *name)?;
        let bucket = BucketRow { inode: row.inode, created: txn.now, layout: BucketLayout::Tree, sealing: None };
        txn.put(key::bucket(name), &bucket);
        let directory: DirectoryRow = txn.rows.require(&key::directory(row.inode))?;
        Ok(Reply::Attributes { attributes: row.attributes(Some(&directory)) })
    }
}

fn check_name(name: &str) -> Result<(), Error> {
    let refusal = |_| Error::BadBucketName { bucket: name.chars().take(types::names::MAX_BUCKET).collect() };
    types::names::check_bucket(name).map_err(refusal)
}
