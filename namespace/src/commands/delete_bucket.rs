use minicbor::{Decode, Encode};
use types::InodeId;

use crate::commands::operation::Operation;
use crate::model::{
    AuditSubject, AuditedOperation, DirectoryProtection, DirectoryRow, Error, Outcome, PathRef, Reply, Rows, View,
    ViewError, key,
};
use crate::rules::access::AccessContext;
use crate::rules::feeds::subscriptions;
use crate::rules::key_listing::{self, KeyQuery};
use crate::rules::transaction::Transaction;
use crate::rules::{accounting, bucket, resolve, tree};

/// Removes a bucket without objects, together with its directory and any empty implicit directories in it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct DeleteBucket {
    #[n(0)]
    pub bucket: String,
}

impl Operation for DeleteBucket {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("DeleteBucket").on(AuditSubject::bucket(&self.bucket))
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let name = &self.bucket;
        let bucket = bucket::open(&txn.rows, txn.caller, name)?;
        let place = PathRef { base: bucket.inode, path: Vec::new() };
        let (slot, row) = resolve::find(&txn.rows, txn.caller, &place)?;
        tree::check_remove(txn, &place, &slot, &row)?;
        let first_key_query = KeyQuery { prefix: b"", delimiter: b"", after: b"", max: 1 };
        let page = key_listing::list(&txn.rows, AccessContext::SYSTEM, name, &first_key_query)?;
        let has_versions = !txn.rows.page(&key::versions_with(bucket.inode, b""), 1)?.is_empty();
        if !page.items.is_empty() || page.resume.is_some() || has_versions {
            return Err(Error::NotEmpty { place: format!("bucket {name}") }.into());
        }
        end_versioning(txn, bucket.inode)?;
        // The root outlives its bucket. This needs no level: an older member would remove its root, and stop permanently.
        if !slot.is_root() {
            tree::detach(txn, &place, &slot, &row, true)?;
        }
        if txn.rows.get(&key::lifecycle(name))?.is_some() {
            txn.remove(key::lifecycle(name));
        }
        subscriptions::close(txn, |subscription| subscription.directory == bucket.inode)?;
        txn.remove(key::bucket(name));
        Ok(Reply::Done)
    }
}

fn end_versioning(txn: &mut Transaction<'_>, directory: InodeId) -> Result<(), ViewError> {
    let mut row: DirectoryRow = txn.rows.require(&key::directory(directory))?;
    if row.protection().versioning.is_none() {
        return Ok(());
    }
    row.set_protection(DirectoryProtection { versioning: None, last_version: None, ..row.protection() });
    txn.put_directory(directory, &row);
    txn.system.versioned_buckets = txn.system.versioned_buckets.filter(|count| *count > 1).map(|count| count - 1);
    accounting::account_guarded(txn, directory, -1)
}
