use minicbor::{Decode, Encode};
use types::{InodeId, Timestamp};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, BlockDone, Error, FileDestination, Outcome, Reply, key};
use crate::rules::transaction::Transaction;
use crate::rules::tree;
use crate::rules::writer::FileUnderLease;

/// Closes a file: commits its last block, releases the lease, and links an unnamed file at its destination.
///
/// A gateway that has taken the lease of a named writer returns it instead, and the file stays open.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Complete {
    #[n(0)]
    pub inode: InodeId,
    #[n(1)]
    pub last: Option<BlockDone>,
    #[n(2)]
    pub min_replicas: u8,
    /// The destination of an unnamed file. Must be `None` for a file that has a name.
    #[n(3)]
    pub publish: Option<FileDestination>,
    /// The modification time to record, instead of the time of the command.
    #[n(4)]
    pub mtime: Option<Timestamp>,
}

impl Operation for Complete {
    fn audit(&self) -> AuditedOperation {
        let operation = AuditedOperation::change("Complete");
        match &self.publish {
            Some(destination) => operation.on(destination),
            None => operation.on(self.inode),
        }
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let inode = self.inode;
        let mut leased_file = FileUnderLease::of_session(txn, inode)?;
        leased_file.finish_content(txn, self.last.as_ref(), self.min_replicas)?;
        if let Some(writer) = leased_file.lease.writer.filter(|writer| *writer != leased_file.lease.session) {
            leased_file.row.require_file_mut()?.writing = true;
            leased_file.move_lease(txn, writer);
        }
        if let Some(mtime) = self.mtime {
            leased_file.row.require_file_mut()?.mtime = mtime;
        }
        match (leased_file.has_name(), &self.publish) {
            (true, None) => {
                let attributes = leased_file.row.attributes(None);
                leased_file.save(txn)?;
                Ok(Reply::Attributes { attributes })
            }
            (true, Some(_)) => Err(Error::AlreadyNamed { inode }.into()),
            (false, None) => Err(Error::NameNeeded { inode }.into()),
            (false, Some(destination)) => {
                txn.remove(key::shared(inode));
                txn.remove_lease(inode, leased_file.lease.session);
                leased_file.row.names = None;
                tree::place_file(txn, destination, &mut leased_file.row)?;
                Ok(Reply::Attributes { attributes: leased_file.row.attributes(None) })
            }
        }
    }
}
