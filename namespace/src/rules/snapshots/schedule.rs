//! The runs of snapshot schedules.

use types::Timestamp;

use crate::model::error::rfc3339;
use crate::model::{Outcome, SnapshotRow, SnapshotSchedule, TreeSnapshot};
use crate::rules::snapshots::{self, SnapshotCause, SnapshotDirectory};
use crate::rules::transaction::Transaction;

/// Takes the snapshot of a schedule if it is due, and deletes the oldest ones of that schedule.
pub(crate) fn run(
    txn: &mut Transaction<'_>,
    directory: &mut SnapshotDirectory,
    every_nanos: u64,
) -> Outcome<Option<TreeSnapshot>> {
    let is_due = |schedule: &SnapshotSchedule| schedule.every_nanos == every_nanos && schedule.next <= txn.now;
    let due = directory.settings.schedules.iter().position(is_due);
    let Some(index) = due.filter(|_| !directory.settings.is_receiving()) else { return Ok(None) };
    let next = (txn.now.nanos() / every_nanos + 1).saturating_mul(every_nanos);
    directory.settings.schedules[index].next = Timestamp::from_nanos(next.min(i64::MAX as u64));
    let schedule = directory.settings.schedules[index];
    // The schedule of an owner must not remove snapshots that an earlier schedule of the superuser has taken.
    let is_own = |row: &SnapshotRow| {
        row.snapshot.every_nanos == Some(every_nanos) && (schedule.by_superuser || !row.snapshot.is_protected)
    };
    let own: Vec<SnapshotRow> = snapshots::all(&txn.rows, directory.row.inode)?.into_iter().filter(is_own).collect();
    let surplus = (own.len() + 1).saturating_sub(schedule.keep as usize);
    for row in own.into_iter().take(surplus) {
        directory.delete(txn, row)?;
    }
    directory.create(txn, &name(&schedule, txn.now), SnapshotCause::Schedule(schedule)).map(Some)
}

/// Ends the round of a mirror, and runs the schedules that have waited for it. The next round may begin at once.
pub(crate) fn end_round(txn: &mut Transaction<'_>, directory: &mut SnapshotDirectory) -> Outcome<()> {
    let Some(standby) = &mut directory.settings.standby else { return Ok(()) };
    standby.is_receiving = false;
    directory.save(txn);
    for schedule in directory.settings.schedules.clone() {
        // A schedule without room stays due, and is reported as late. It must not fail the round.
        if directory.settings.count < directory.settings.limit
            && snapshots::id_of(&txn.rows, directory.row.inode, &name(&schedule, txn.now))?.is_none()
        {
            run(txn, directory, schedule.every_nanos)?;
        }
    }
    Ok(())
}

/// Returns a name such as `auto-1h-20300101T120000Z`. The format is part of the state machine, and must not change.
fn name(schedule: &SnapshotSchedule, now: Timestamp) -> String {
    let seconds = schedule.every().as_secs();
    let units = [(86_400, 'd'), (3600, 'h'), (60, 'm')];
    let (length, unit) = units.into_iter().find(|(length, _)| seconds.is_multiple_of(*length)).unwrap_or((1, 's'));
    format!("auto-{}{unit}-{}", seconds / length, rfc3339(now).to_string().replace(['-', ':'], ""))
}
