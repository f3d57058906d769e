use minicbor::{Decode, Encode};
use types::{ClusterId, InodeId};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, EntryRef, Error, Outcome, OwnerAndMode, Reply};
use crate::rules::transaction::Transaction;
use crate::rules::tree;

const ROOT_MODE: u32 = 0o755;

/// Initializes a cluster with its id and root directory. Repeating it with the same id does nothing.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Format {
    #[n(0)]
    pub cluster: ClusterId,
    /// The uid and gid of the root directory, or `None` for the superuser.
    #[n(1)]
    pub owner: Option<(u32, u32)>,
}

impl Operation for Format {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("Format")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        match txn.system.cluster {
            Some(existing) if existing == self.cluster => return Ok(Reply::Done),
            Some(existing) => return Err(Error::AlreadyFormatted { cluster: existing }.into()),
            None => txn.system.cluster = Some(self.cluster),
        }
        let (uid, gid) = self.owner.unwrap_or((0, 0));
        let root =
            tree::add_directory(txn, &EntryRef::root(), OwnerAndMode { uid, gid, mode: ROOT_MODE, umask: None })?;
        assert_eq!(root.inode, InodeId::ROOT, "the first inode is the root");
        Ok(Reply::Done)
    }
}
