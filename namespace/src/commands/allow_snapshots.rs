use minicbor::{Decode, Encode};
use types::SNAPSHOT_DIRECTORY;

use crate::commands::operation::Operation;
use crate::model::limits::MAX_SNAPSHOTS;
use crate::model::{
    AuditedOperation, DirectoryProtection, DirectoryRow, Outcome, PathRef, Reply, Rows, SnapshotError,
    SnapshotSettings, key, path,
};
use crate::rules::snapshots;
use crate::rules::transaction::Transaction;

/// Sets the number of snapshots that a directory may have. Requires the superuser, because snapshots count in no quota.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct AllowSnapshots {
    #[n(0)]
    pub place: PathRef,
    /// Zero disallows snapshots.
    #[n(1)]
    pub limit: u32,
}

impl Operation for AllowSnapshots {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("AllowSnapshots").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let limit = self.limit;
        let place = path::show(&self.place);
        let inode = snapshots::find_directory(&txn.rows, txn.caller, &self.place)?.inode;
        txn.caller.check_superuser(|| place.clone())?;
        let settings: SnapshotSettings = txn.rows.row(&key::snapshot_settings(inode))?.unwrap_or_default();
        let least = settings.count.max(settings.schedules.iter().map(|schedule| schedule.keep).sum());
        if !(least..=MAX_SNAPSHOTS).contains(&limit) {
            return Err(SnapshotError::InvalidLimit { place, least, most: MAX_SNAPSHOTS }.into());
        }
        if limit == 0 {
            txn.remove(key::snapshot_settings(inode));
        } else if txn.rows.entry(inode, SNAPSHOT_DIRECTORY.as_bytes())?.is_some() {
            return Err(SnapshotError::NameInUse { place }.into());
        } else {
            txn.put(key::snapshot_settings(inode), &SnapshotSettings { limit, ..settings });
        }
        let mut directory: DirectoryRow = txn.rows.require(&key::directory(inode))?;
        directory.set_protection(DirectoryProtection { allows_snapshots: limit > 0, ..directory.protection() });
        txn.put_directory(inode, &directory);
        Ok(Reply::Done)
    }
}
