use minicbor::{Decode, Encode};
use types::InodeId;
use types::lock_delegation::MAX_DELEGATED_LOCKS;

use crate::commands::operation::Operation;
use crate::model::limits::MAX_LOCKS_OF_DELEGATE;
use crate::model::{
    AuditedOperation, Error, HeldLock, HeldRange, InodeBody, LockFamily, LocksRow, Outcome, PathRef, Reply, Right,
    Rows, SessionRow, codec, key,
};
use crate::rules::transaction::Transaction;
use crate::rules::{locks, resolve};

/// Lets the session decide all locks of a file, until it returns them or ends. Its locks move into the reply.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct DelegateLocks {
    #[n(0)]
    pub inode: InodeId,
    /// Whether the leader knows of waiters or of a recent recall. It cannot refuse the request itself, because an
    /// earlier attempt may still be applied.
    #[n(1)]
    pub is_contended: bool,
}

impl Operation for DelegateLocks {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("DelegateLocks").on(self.inode)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let inode = self.inode;
        let refuse = |reason: &str| Err(Error::LocksNotDelegable { inode, reason: reason.to_owned() }.into());
        let session = txn.require_session()?;
        if self.is_contended {
            return refuse("other clients use them");
        }
        let (_, file) = resolve::find_inode(&txn.rows, txn.caller, &PathRef { base: inode, path: Vec::new() })?;
        // The holder can grant itself any lock.
        txn.caller.check(&file, Right::Write, || inode.to_string())?;
        // A recall names only the inode, and would be taken for that of the directory's own delegation.
        if matches!(file.body, InodeBody::Directory) {
            return refuse("it is a directory");
        }
        let session_row: SessionRow = txn.rows.require(&key::session(session))?;
        let rows = txn.rows.page(&key::locks(inode), MAX_DELEGATED_LOCKS + 1)?;
        let mut held = Vec::new();
        for (key, value) in &rows {
            let (family, owner) = key::lock_of(key)?;
            let row: LocksRow = codec::decode(key, value)?;
            if owner.session != session || row.is_delegation.is_some() {
                return refuse("they are in use");
            }
            held.extend(row.requests(family, owner.owner));
        }
        if held.len() > MAX_DELEGATED_LOCKS || session_row.locks >= MAX_LOCKS_OF_DELEGATE {
            return refuse("the session holds too many locks");
        }
        for (key, _) in rows {
            txn.remove(key);
        }
        let HeldLock { owner, range, kind, pid } = HeldLock::of_delegation(session);
        let row = LocksRow { pid, held: vec![HeldRange { range, kind }], is_delegation: Some(true) };
        locks::put(txn, inode, LockFamily::Ranges, owner, &row)?;
        locks::count(txn, owner, 1 - held.len() as i64)?;
        Ok(Reply::DelegatedLocks { inode, locks: held })
    }
}
