use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, InodeBody, ObservedLeaseHolder, Outcome, PathRef, Reply, Right, Rows, path};
use crate::rules::resolve;
use crate::rules::transaction::Transaction;
use crate::rules::writer::{self, FileUnderLease};

/// Revokes the lease on a file, which is then recovered and closed. Does nothing if the file has no lease.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RecoverLease {
    #[n(0)]
    pub place: PathRef,
    /// Whether to ignore the soft limit of the holder. This requires the owner of the file, except against a named
    /// writer.
    #[n(1)]
    pub force: bool,
    #[n(2)]
    pub holder: Option<ObservedLeaseHolder>,
}

impl Operation for RecoverLease {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("RecoverLease").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let place = &self.place;
        let (_, row) = resolve::find(&txn.rows, txn.caller, place)?;
        let display_path = || path::show(place);
        let InodeBody::File(file) = &row.body else { return Err(resolve::not_a_file(place, &row)?.into()) };
        txn.caller.check(&row, Right::Write, display_path)?;
        let lease = if file.writing { txn.rows.lease(row.inode)? } else { None };
        let Some(lease) = lease else { return Ok(Reply::Lease { recovering: false }) };
        let fences_writer = self.force && lease.writer.is_some();
        if lease.is_recovering() && !fences_writer {
            return Ok(Reply::Lease { recovering: true });
        }
        if !self.force {
            writer::check_soft_limit(txn, place, &lease, self.holder)?;
        } else if !fences_writer {
            txn.caller.check_owner(&row, display_path)?;
        }
        let leased_file = FileUnderLease::load(txn, row.inode, lease)?;
        Ok(Reply::Lease { recovering: leased_file.take_over(txn)? })
    }
}
