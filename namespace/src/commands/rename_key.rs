use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{
    AuditSubject, AuditedOperation, Error, InodeBody, InodeRow, KeyRename, Outcome, Reply, Rows, VersionError,
};
use crate::rules::bucket::{self, ObjectKey};
use crate::rules::transaction::Transaction;
use crate::rules::tree;
use crate::rules::versions::changes;

/// Atomically moves an object to another key of its bucket, replacing an existing one. Missing parents are created, and
/// emptied implicit directories are removed. The object keeps its inode and metadata.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RenameKey {
    #[n(0)]
    pub rename: KeyRename,
}

impl Operation for RenameKey {
    fn audit(&self) -> AuditedOperation {
        let KeyRename { bucket, from, to, .. } = &self.rename;
        AuditedOperation::change("RenameKey").on(AuditSubject::key(bucket, from)).and(AuditSubject::key(bucket, to))
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let KeyRename { bucket: name, from, to, from_condition, to_condition } = &self.rename;
        let bucket = bucket::open(&txn.rows, txn.caller, name)?;
        if changes::versioning_of(txn, &bucket)?.is_some() {
            return Err(VersionError::CannotRename { bucket: name.clone() }.into());
        }
        let from = ObjectKey::parse(name, from)?;
        let to = ObjectKey::parse(name, to)?;
        for key in [&from, &to] {
            if key.is_directory {
                return Err(Error::IsDirectory { place: key.show() }.into());
            }
        }
        let Some((slot, row)) = bucket::lookup(&txn.rows, txn.caller, &bucket, &from)? else {
            return Err(Error::NotFound { place: from.show() }.into());
        };
        bucket::check(from_condition.as_ref(), Some(&row), &from)?;
        let existing = bucket::lookup(&txn.rows, txn.caller, &bucket, &to)?.map(|(_, row)| row);
        bucket::check(to_condition.as_ref(), existing.as_ref(), &to)?;
        if from.path == to.path {
            return Ok(Reply::Done);
        }
        let target = bucket::slot_for_file(txn, &bucket, &to, (row.uid, row.gid))?;
        let is_directory = |row: InodeRow| row.body == InodeBody::Directory;
        if txn.rows.entry(target.directory, &target.name)?.is_some_and(is_directory) {
            return Err(Error::IsDirectory { place: to.show() }.into());
        }
        let source = from.place(&bucket);
        let destination = to.place(&bucket);
        if existing.is_some_and(|existing| existing.inode == row.inode) {
            // For two hard links, rename(2) would keep both names, but the source key must disappear.
            tree::check_remove(txn, &source, &slot, &row)?;
            tree::detach(txn, &source, &slot, &row, false)?;
        } else {
            tree::rename(txn, &source, &destination, true)?;
        }
        bucket::prune(txn, bucket.inode, slot.directory)?;
        Ok(Reply::Done)
    }
}
