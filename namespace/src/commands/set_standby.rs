use minicbor::{Decode, Encode};
use types::SnapshotId;

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, Outcome, PathRef, Reply, Standby};
use crate::rules::snapshots::SnapshotDirectory;
use crate::rules::transaction::Transaction;

/// Begins a round of a mirror into a directory, or ends its time as a standby. Requires its owner.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetStandby {
    #[n(0)]
    pub place: PathRef,
    #[n(1)]
    pub is_standby: bool,
    /// Whether the round copies storage classes.
    #[n(2)]
    pub has_classes: bool,
    /// Whether the quota of the directory is not a copy.
    #[n(3)]
    pub has_own_quota: bool,
}

impl Operation for SetStandby {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change(if self.is_standby { "BeginMirrorRound" } else { "EndStandby" }).on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { has_classes, has_own_quota, .. } = *self;
        let mut directory = SnapshotDirectory::of_owner(&txn.rows, txn.caller, &self.place)?;
        let continued = directory.settings.standby.filter(|old| old.has_classes || !has_classes);
        let since = continued.map_or(SnapshotId::new(txn.system.next_inode.get()), |old| old.since);
        let exceeds_quotas = txn.caller.is_superuser();
        let standby = Standby { since, has_classes, is_receiving: true, exceeds_quotas, has_own_quota };
        directory.settings.standby = self.is_standby.then_some(standby);
        directory.save(txn);
        Ok(Reply::Done)
    }
}
