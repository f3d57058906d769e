use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::limits::{MAX_SCHEDULES, MIN_SNAPSHOT_INTERVAL};
use crate::model::{AuditedOperation, Outcome, PathRef, Reply, SnapshotError, SnapshotSchedule};
use crate::rules::snapshots::SnapshotDirectory;
use crate::rules::transaction::Transaction;

/// Adds, changes or removes the schedule with an interval. A new schedule is due at once.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ScheduleSnapshots {
    #[n(0)]
    pub place: PathRef,
    #[n(1)]
    pub every_nanos: u64,
    /// Zero removes the schedule and leaves its snapshots.
    #[n(2)]
    pub keep: u32,
}

impl Operation for ScheduleSnapshots {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("ScheduleSnapshots").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { every_nanos, keep, .. } = *self;
        let mut directory = SnapshotDirectory::of_owner(&txn.rows, txn.caller, &self.place)?;
        let invalid = |reason: String| SnapshotError::InvalidSchedule { place: directory.place.clone(), reason };
        let limit = directory.settings.limit;
        let schedules = &mut directory.settings.schedules;
        let old = schedules.iter().position(|other| other.every_nanos == every_nanos).map(|at| schedules.remove(at));
        if old.is_some_and(|old| old.by_superuser) {
            txn.caller.check_superuser(|| format!("the schedule of {}", directory.place))?;
        }
        let next = old.map_or(txn.now, |old| old.next);
        let schedule = SnapshotSchedule { every_nanos, keep, by_superuser: txn.caller.is_superuser(), next };
        if keep > 0 {
            schedules.push(schedule);
            schedules.sort_by_key(|schedule| schedule.every_nanos);
        } else if old.is_none() {
            return Err(invalid("it has no schedule with this interval".to_owned()).into());
        }
        let kept: u64 = schedules.iter().map(|schedule| u64::from(schedule.keep)).sum();
        if schedule.every() < MIN_SNAPSHOT_INTERVAL || schedule.every().subsec_nanos() != 0 {
            return Err(invalid("the interval must be a positive number of whole seconds".to_owned()).into());
        }
        if schedules.len() > MAX_SCHEDULES {
            return Err(invalid(format!("a directory can have at most {MAX_SCHEDULES} schedules")).into());
        }
        if kept > limit.into() {
            return Err(invalid(format!("its schedules would keep {kept} snapshots, but its limit is {limit}")).into());
        }
        directory.save(txn);
        Ok(Reply::Done)
    }
}
