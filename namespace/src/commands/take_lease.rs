use minicbor::{Decode, Encode};
use types::InodeId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Error, Outcome, Reply, Rows};
use crate::rules::transaction::Transaction;
use crate::rules::writer::FileUnderLease;

/// Moves the lease of a named writer to the session of the gateway that relays this command, until its `Complete`.
///
/// A block that is still open is recovered first, which fences the gateway that wrote it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct TakeLease {
    #[n(0)]
    pub inode: InodeId,
}

impl Operation for TakeLease {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("TakeLease").on(self.inode)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let inode = self.inode;
        let lease = txn.rows.lease(inode)?.filter(|lease| lease.writer.is_some() && lease.writer == txn.session);
        let (Some(lease), Some(gateway)) = (lease, txn.gateway) else { return Err(Error::LeaseLost { inode }.into()) };
        if lease.is_recovering() {
            return Ok(Reply::Lease { recovering: true });
        }
        let mut open = FileUnderLease::load(txn, inode, lease)?;
        if open.open_block().is_some() {
            return Ok(Reply::Lease { recovering: open.release(txn)? });
        }
        let attributes = open.row.attributes(None);
        open.move_lease(txn, gateway);
        open.lease.is_relayed = Some(true);
        open.save(txn)?;
        Ok(Reply::Created { attributes, block: None })
    }
}
