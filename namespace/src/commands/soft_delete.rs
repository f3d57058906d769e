use std::time::Duration;

use minicbor::{Decode, Encode};
use types::ClusterLevel;

use crate::commands::delete;
use crate::commands::operation::{Operation, level_3_if};
use crate::model::{AuditedOperation, Error, InodeBody, Outcome, PathRef, Reply, path};
use crate::rules::transaction::Transaction;
use crate::rules::trash;

/// Removes an entry like `Delete`. The superuser can restore it for `keep_nanos` from the trash of uid `u32::MAX`.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SoftDelete {
    #[n(0)]
    pub place: PathRef,
    #[n(1)]
    pub recursive: bool,
    #[n(2)]
    pub keep_nanos: u64,
    /// If set, the command fails unless the object is a directory (`true`) or is not one (`false`).
    #[n(3)]
    pub is_directory: Option<bool>,
}

impl Operation for SoftDelete {
    fn since_fields(&self) -> ClusterLevel {
        level_3_if(self.is_directory.is_some())
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("Delete").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let (slot, row) = delete::resolve_for_removal(txn, &self.place, self.recursive)?;
        match (self.is_directory, row.body == InodeBody::Directory) {
            (Some(true), false) => return Err(Error::NotDirectory { place: path::show(&self.place) }.into()),
            (Some(false), true) => return Err(Error::IsDirectory { place: path::show(&self.place) }.into()),
            _ => {}
        }
        trash::soft_delete(txn, &self.place, &slot, row, self.recursive, Duration::from_nanos(self.keep_nanos))?;
        Ok(Reply::Done)
    }
}
