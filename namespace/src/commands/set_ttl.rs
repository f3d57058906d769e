use std::time::Duration;

use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::limits::MIN_TTL;
use crate::model::{AuditedOperation, DirectoryRow, Error, InodeBody, Outcome, PathRef, Reply, Rows, key, path};
use crate::rules::transaction::Transaction;
use crate::rules::{directory_settings, resolve};

/// Sets or clears the TTL of a directory. Expired files are removed without further permission checks, so the caller
/// must own the directory and be allowed to remove its whole subtree.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetTtl {
    #[n(0)]
    pub place: PathRef,
    #[n(1)]
    pub ttl_nanos: Option<u64>,
}

impl Operation for SetTtl {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("SetTtl").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let place = &self.place;
        let (_, row) = resolve::find(&txn.rows, txn.caller, place)?;
        txn.caller.check_owner(&row, || path::show(place))?;
        if row.body != InodeBody::Directory {
            return Err(resolve::not_a_directory(place, resolve::count(place)?, &row).into());
        }
        if let Some(ttl) = self.ttl_nanos.map(Duration::from_nanos) {
            if ttl < MIN_TTL {
                return Err(Error::BadTtl { place: path::show(place), least_nanos: MIN_TTL.as_nanos() as u64 }.into());
            }
            txn.caller.check_remove_below(&txn.rows, &row, &path::show(place))?;
        }
        let mut directory: DirectoryRow = txn.rows.require(&key::directory(row.inode))?;
        directory_settings::set_ttl(txn, row.inode, &mut directory, self.ttl_nanos);
        Ok(Reply::Attributes { attributes: row.attributes(Some(&directory)) })
    }
}
