use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{
    AuditSubject, AuditedOperation, Body, Error, InodeRow, KeyRename, Outcome, Reply, Rows, VersionError, View,
};
use crate::rules::bucket::{self, Key};
use crate::rules::transaction::Transaction;
use crate::rules::tree;
use crate::rules::versions::changes;

/// Moves the object at a key to another key of the same bucket, in place of an existing one: parents are created, and
/// implicit directories that it leaves empty are removed, in one step. The object keeps its inode and all that belongs
/// to it.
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

    fn apply<V: View>(&self, txn: &mut Transaction<'_, V>) -> Outcome<Reply> {
        let KeyRename { bucket: name, from, to, from_condition, to_condition } = &self.rename;
        let bucket = bucket::open(&txn.rows, txn.caller, name)?;
        if changes::versioning_of(txn, &bucket)?.is_some() {
            return Err(VersionError::CannotRename { bucket: name.clone() }.into());
        }
        let from = Key::parse(name, from)?;
        let to = Key::parse(name, to)?;
        for key in [&from, &to] {
            if key.is_directory {
                return Err(Error::IsDirectory { place: key.show() }.into());
            }
        }
        let Some((slot, row)) = bucket::lookup(&txn.rows, txn.caller, &bucket, &from)? else {
            return Err(Error::NotFound { place: from.show() }.into());
        };
        bucket::check(from_condition.as_ref(), Some(&row), &from)?;
        let there = bucket::lookup(&txn.rows, txn.caller, &bucket, &to)?.map(|(_, row)| row);
        bucket::check(to_condition.as_ref(), there.as_ref(), &to)?;
        if from.path == to.path {
            return Ok(Reply::Done);
        }
        let target = bucket::slot_for_file(txn, &bucket, &to, (row.uid, row.gid))?;
        let is_directory = |row: InodeRow| row.body == Body::Directory;
        if txn.rows.entry(target.directory, &target.name)?.is_some_and(is_directory) {
            return Err(Error::IsDirectory { place: to.show() }.into());
        }
        let source = from.place(&bucket);
        let destination = to.place(&bucket);
        if there.is_some_and(|there| there.inode == row.inode) {
            // Two names of one inode: what rename(2) leaves as it is, has one key less here.
            tree::check_remove(txn, &source, &slot, &row)?;
            tree::detach(txn, &source, &slot, &row, false)?;
        } else {
            tree::rename(txn, &source, &destination, true)?;
        }
        bucket::prune(txn, bucket.inode, slot.directory)?;
        Ok(Reply::Done)
    }
}
