use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, DirectoryRow, InodeBody, Outcome, PathRef, Quota, Reply, Rows, key, path};
use crate::rules::resolve;
use crate::rules::transaction::Transaction;

/// Replaces the quota of a directory. Requires the superuser. A limit below the current usage is allowed, and prevents
/// further growth.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetQuota {
    #[n(0)]
    pub place: PathRef,
    #[n(1)]
    pub quota: Quota,
}

impl Operation for SetQuota {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("SetQuota").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let place = &self.place;
        let (_, row) = resolve::find(&txn.rows, txn.caller, place)?;
        txn.caller.check_superuser(|| path::show(place))?;
        if row.body != InodeBody::Directory {
            return Err(resolve::not_a_directory(place, resolve::count(place)?, &row).into());
        }
        let mut directory: DirectoryRow = txn.rows.require(&key::directory(row.inode))?;
        directory.quota = (self.quota != Quota::default()).then_some(self.quota);
        directory.ctime = txn.now;
        txn.put_directory(row.inode, &directory);
        Ok(Reply::Attributes { attributes: row.attributes(Some(&directory)) })
    }
}
