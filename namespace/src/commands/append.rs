use minicbor::{Decode, Encode};
use types::ByteSize;

use crate::commands::operation::Operation;
use crate::model::{
    AuditedOperation, Error, FileData, InodeBody, ObservedLeaseHolder, Outcome, PathRef, Reply, Right, Rows, key, path,
};
use crate::rules::transaction::Transaction;
use crate::rules::writer::{self, FileUnderLease};
use crate::rules::{key_access, privileges, resolve};

/// Opens a file for appending. New data goes into new blocks, and existing blocks never change. A lease whose soft
/// limit has passed is revoked first.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Append {
    #[n(0)]
    pub place: PathRef,
    #[n(1)]
    pub holder: Option<ObservedLeaseHolder>,
}

impl Operation for Append {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("Append").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let place = &self.place;
        let session = txn.require_session()?;
        let (_, row) = resolve::find(&txn.rows, txn.caller, place)?;
        let display_path = || path::show(place);
        let inode = row.inode;
        let InodeBody::File(file) = &row.body else {
            return Err(resolve::not_a_file(place, &row)?.into());
        };
        txn.caller.check(&row, Right::Write, display_path)?;
        key_access::check_customer_key(&txn.rows, txn.caller, &row, display_path)?;
        if let FileData::Inline { content, .. } = &file.data
            && content.len() as u64 > file.block_size.get()
        {
            let length = ByteSize::new(content.len() as u64);
            let block_size = file.block_size;
            return Err(Error::InlineBeyondBlock { place: display_path(), length, block_size }.into());
        }
        let lease = if file.writing { txn.rows.lease(inode)? } else { None };
        if let Some(lease) = lease {
            if lease.is_recovering() {
                return Ok(Reply::Lease { recovering: true });
            }
            writer::check_soft_limit(txn, place, &lease, self.holder)?;
            if FileUnderLease::load(txn, inode, lease)?.take_over(txn)? {
                return Ok(Reply::Lease { recovering: true });
            }
        }
        let lease = txn.new_lease(file.length)?;
        let mut leased_file = FileUnderLease::load(txn, inode, lease)?;
        leased_file.row.require_file_mut()?.writing = true;
        privileges::drop_for_append(txn, &mut leased_file.row);
        let attributes = leased_file.row.attributes(None);
        txn.mark(key::open_file(session, inode));
        leased_file.save(txn)?;
        Ok(Reply::Created { attributes, block: None })
    }
}
