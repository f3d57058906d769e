use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::limits::MAX_TARGET;
use crate::model::{AuditedOperation, Error, InodeBody, InodeRow, Outcome, OwnerAndMode, PathRef, Reply, SymlinkBody};
use crate::rules::transaction::Transaction;
use crate::rules::tree;

/// The mode of every symbolic link. Access depends only on the target.
const MODE: u32 = 0o777;

/// Creates a symbolic link without resolving its target.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Symlink {
    #[n(0)]
    pub place: PathRef,
    /// The target, of 1 to 4095 bytes.
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub target: Vec<u8>,
    /// The owner. The mode is ignored, because a symbolic link always has 0777.
    #[n(2)]
    pub ownership: OwnerAndMode,
}

impl Operation for Symlink {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("Symlink").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { ref place, ref target, ownership } = *self;
        if !(1..=MAX_TARGET).contains(&target.len()) || target.contains(&0) {
            return Err(Error::BadTarget { length: target.len() as u64, limit: MAX_TARGET as u64 }.into());
        }
        let ownership = txn.caller.ownership(OwnerAndMode { mode: MODE, umask: None, ..ownership });
        let inode = txn.next_inode();
        let now = txn.now;
        let body = InodeBody::Symlink(SymlinkBody { mtime: now, ctime: now, target: target.to_vec() });
        let mut row = InodeRow::new(inode, ownership, now, body);
        tree::add_non_directory(txn, place, &mut row)?;
        Ok(Reply::Attributes { attributes: row.attributes(None) })
    }
}
