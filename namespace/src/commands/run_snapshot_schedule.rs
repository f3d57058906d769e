use minicbor::{Decode, Encode};
use types::{InodeId, Timestamp};

use crate::commands::operation::Operation;
use crate::model::error::rfc3339;
use crate::model::{AuditedOperation, Outcome, Reply, SnapshotRow, SnapshotSchedule, View, Where};
use crate::rules::snapshots::{self, SnapshotCause, SnapshotDirectory};
use crate::rules::transaction::Transaction;

/// Takes the snapshot of a schedule if it is due, and deletes the oldest ones of that schedule. Issued by the leader.
///
/// Any number of missed runs result in one snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RunSnapshotSchedule {
    #[n(0)]
    pub directory: InodeId,
    #[n(1)]
    pub every_nanos: u64,
}

impl Operation for RunSnapshotSchedule {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("RunSnapshotSchedule").on(self.directory)
    }

    fn apply<V: View>(&self, txn: &mut Transaction<'_, V>) -> Outcome<Reply> {
        let place = Where { base: self.directory, path: Vec::new() };
        let mut directory = SnapshotDirectory::of_owner(&txn.rows, txn.caller, &place)?;
        let is_due =
            |schedule: &&mut SnapshotSchedule| schedule.every_nanos == self.every_nanos && schedule.next <= txn.now;
        let Some(schedule) = directory.settings.schedules.iter_mut().find(is_due) else { return Ok(Reply::Done) };
        let next = (txn.now.nanos() / self.every_nanos + 1).saturating_mul(self.every_nanos);
        schedule.next = Timestamp::from_nanos(next.min(i64::MAX as u64));
        let schedule = *schedule;
        // The schedule of an owner must not remove what an earlier schedule of the superuser has taken.
        let is_own = |row: &SnapshotRow| {
            row.snapshot.every_nanos == Some(self.every_nanos) && (schedule.by_superuser || !row.snapshot.is_protected)
        };
        let own: Vec<SnapshotRow> = snapshots::all(&txn.rows, self.directory)?.into_iter().filter(is_own).collect();
        let surplus = (own.len() + 1).saturating_sub(schedule.keep as usize);
        for row in own.into_iter().take(surplus) {
            directory.delete(txn, row)?;
        }
        let snapshot = directory.create(txn, &name(&schedule, txn.now), SnapshotCause::Schedule(schedule))?;
        Ok(Reply::Snapshot { snapshot })
    }
}

/// Returns a name such as `auto-1h-20300101T120000Z`. The format is part of the state machine, and must not change.
fn name(schedule: &SnapshotSchedule, now: Timestamp) -> String {
    let seconds = schedule.every().as_secs();
    let units = [(86_400, 'd'), (3600, 'h'), (60, 'm')];
    let (length, unit) = units.into_iter().find(|(length, _)| seconds.is_multiple_of(*length)).unwrap_or((1, 's'));
    format!("auto-{}{unit}-{}", seconds / length, rfc3339(now).to_string().replace(['-', ':'], ""))
}
