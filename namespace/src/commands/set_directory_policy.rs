use minicbor::{Decode, Encode};
use types::ClusterLevel;

use crate::commands::operation::{Operation, level_3_if};
use crate::model::{
    AuditedOperation, DirectoryRow, DirectorySetting, InodeBody, Outcome, PathRef, Reply, Rows, key, path,
};
use crate::rules::transaction::Transaction;
use crate::rules::{classes, directory_settings, resolve, tree};

/// Sets the number of replicas, their spread over racks or the storage class for files that are created below a directory.
/// Only the superuser may.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetDirectoryPolicy {
    #[n(0)]
    pub place: PathRef,
    #[n(1)]
    pub setting: DirectorySetting,
}

impl Operation for SetDirectoryPolicy {
    fn since_fields(&self) -> ClusterLevel {
        level_3_if(matches!(self.setting, DirectorySetting::Class { .. }))
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("SetDirectoryPolicy").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let place = &self.place;
        let (_, row) = resolve::find(&txn.rows, txn.caller, place)?;
        txn.caller.check_superuser(|| path::show(place))?;
        if row.body != InodeBody::Directory {
            return Err(resolve::not_a_directory(place, resolve::count(place)?, &row).into());
        }
        match self.setting {
            DirectorySetting::Replication { count } => count.map_or(Ok(()), tree::check_replication)?,
            DirectorySetting::Class { class } => classes::check(&txn.rows, class)?,
            DirectorySetting::Spread { .. } => {}
        }
        let mut directory: DirectoryRow = txn.rows.require(&key::directory(row.inode))?;
        directory_settings::set_policy(txn, row.inode, &mut directory, self.setting);
        Ok(Reply::Attributes { attributes: row.attributes(Some(&directory)) })
    }
}
