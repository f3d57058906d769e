use minicbor::{Decode, Encode};
use types::storage_class::ClassId;

use crate::commands::operation::Operation;
use crate::model::limits::MAX_RECLASSIFIED;
use crate::model::{AuditedOperation, Error, InodeBody, Outcome, PathRef, Reply, StorageClassError, path};
use crate::rules::transaction::Transaction;
use crate::rules::{classes, resolve};

/// Changes the storage class of a file and of its blocks, including shared ones that lose no margin. Requires the owner or the superuser. One command
/// visits a bounded number of extents, and its reply has the offset for the next one.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetFileClass {
    #[n(0)]
    pub place: PathRef,
    /// Absent: the default class of the cluster.
    #[n(1)]
    pub class: Option<ClassId>,
    /// Zero for the first command.
    #[n(2)]
    pub offset: u64,
}

impl Operation for SetFileClass {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("SetFileClass").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { ref place, class, offset } = *self;
        let (home, mut row) = resolve::find_inode(&txn.rows, txn.caller, place)?;
        let InodeBody::File(file) = &row.body else { return Err(resolve::not_a_file(place, &row)?.into()) };
        txn.caller.check_owner(&row, || path::show(place))?;
        classes::check(&txn.rows, class)?;
        // The blocks before the offset belong to the other class by now.
        if offset > 0 && file.class != class {
            return Err(Error::from(StorageClassError::Superseded { place: path::show(place) }).into());
        }
        let next = classes::change_file(txn, (&home, &mut row), class, (offset, MAX_RECLASSIFIED))?;
        Ok(Reply::Written { attributes: row.attributes(None), offset, next })
    }
}
