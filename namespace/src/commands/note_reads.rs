use minicbor::{Decode, Encode};
use types::InodeId;

use crate::commands::operation::Operation;
use crate::model::limits::MAX_NOTED;
use crate::model::{AuditedOperation, Error, NotedRead, Outcome, PathRef, QueryError, Reply, Right};
use crate::rules::resolve;
use crate::rules::transaction::Transaction;

/// Advances the access times of inodes. As on Linux, the ctime does not change. Inodes that no longer exist, or that
/// the caller cannot read, are skipped.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct NoteReads {
    #[n(0)]
    pub reads: Vec<NotedRead>,
}

impl Operation for NoteReads {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("NoteReads")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        if self.reads.len() > MAX_NOTED {
            return Err(Error::TooManyNoted { limit: MAX_NOTED as u32 }.into());
        }
        for NotedRead { inode, at } in &self.reads {
            let (location, mut row) = match resolve::find_inode(&txn.rows, txn.caller, &inode_path(*inode)) {
                Err(QueryError::Refused(_)) => continue,
                result => result?,
            };
            let at = (*at).min(txn.now);
            if row.atime < at && txn.caller.check(&row, Right::Read, String::new).is_ok() {
                row.atime = at;
                location.put(txn, &row);
            }
        }
        Ok(Reply::Done)
    }
}

fn inode_path(inode: InodeId) -> PathRef {
    PathRef { base: inode, path: Vec::new() }
}
