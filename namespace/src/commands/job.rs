use minicbor::{Decode, Encode};
use types::{ClusterLevel, JobId};

use crate::commands::operation::{Operation, level_3_if};
use crate::commands::set_service::SetService;
use crate::model::limits::MIN_BANDWIDTH;
use crate::model::{
    AuditedOperation, Error, JobEntry, JobOrder, JobPlan, JobRow, JobState, Outcome, Reply, ServiceState, key,
};
use crate::rules::jobs::{self, NewJob};
use crate::rules::transaction::Transaction;

/// The level from which datanodes support cancelling a scrub.
const CANCELS_SCRUBS: ClusterLevel = ClusterLevel::new(2);

/// Starts, pauses, cancels, advances or ends background work.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Job {
    #[n(0)]
    pub order: JobOrder,
}

impl Operation for Job {
    fn since_fields(&self) -> ClusterLevel {
        level_3_if(matches!(self.order, JobOrder::Start { plan: JobPlan::ScrubStripes, .. }))
    }

    fn audit(&self) -> AuditedOperation {
        // The operator's request is audited separately.
        AuditedOperation::internal("Job")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        match &self.order {
            JobOrder::Start { plan, owner, reason, token } => {
                start_job(txn, &NewJob { plan: *plan, owner, reason, token: *token }).map(|job| Reply::Job { job })
            }
            JobOrder::Pause { job, pause } => set_paused(txn, *job, *pause),
            JobOrder::Cancel { job, by } => cancel_job(txn, *job, by),
            JobOrder::Advance { job, done, total } => {
                let row = jobs::require(txn, *job)?;
                if (row.done, row.total) != (*done, *total) {
                    txn.put(key::job(*job), &JobRow { done: *done, total: *total, ..row });
                }
                Ok(Reply::Done)
            }
            JobOrder::End { job, failed, result, done, total } => {
                let row = JobRow { done: *done, total: *total, ..jobs::require(txn, *job)? };
                jobs::end(txn, *job, &row, if *failed { JobState::Failed } else { JobState::Done }, result);
                Ok(Reply::Done)
            }
        }
    }
}

fn start_job(txn: &mut Transaction<'_>, new_job: &NewJob<'_>) -> Outcome<JobId> {
    if new_job.token != 0
        && let Some((job, _)) = jobs::all(&txn.rows)?.into_iter().find(|(_, row)| row.token == new_job.token)
    {
        return Ok(job);
    }
    let conflicts = jobs::conflicting(txn, &new_job.plan)?;
    match new_job.plan {
        JobPlan::Balance { threshold_permille, bandwidth } => {
            if !(1..=1000).contains(&threshold_permille) || bandwidth < MIN_BANDWIDTH {
                return Err(Error::BadBalance { threshold_permille, bandwidth }.into());
            }
            check_no_conflict(new_job, &conflicts)?;
        }
        JobPlan::ScrubStripes => check_no_conflict(new_job, &conflicts)?,
        JobPlan::Scrub { .. } => {
            // A datanode runs only the most recently ordered pass.
            for (job, row) in &conflicts {
                jobs::end(txn, *job, row, JobState::Cancelled, "another pass was asked for");
            }
        }
        JobPlan::Decommission { .. } | JobPlan::Maintenance { .. } => {
            return Err(Error::JobOfService { kind: new_job.plan.kind().to_owned() }.into());
        }
    }
    jobs::check_limit(txn)?;
    jobs::add(txn, new_job)
}

fn check_no_conflict(new_job: &NewJob<'_>, conflicts: &[JobEntry]) -> Result<(), Error> {
    conflicts
        .first()
        .map_or(Ok(()), |(job, _)| Err(Error::JobUnderWay { job: *job, kind: new_job.plan.kind().to_owned() }))
}

fn set_paused(txn: &mut Transaction<'_>, job: JobId, pause: bool) -> Outcome<Reply> {
    let row = jobs::require(txn, job)?;
    if !matches!(row.plan, JobPlan::Balance { .. }) {
        return Err(Error::JobNeverPauses { job, kind: row.plan.kind().to_owned() }.into());
    }
    let state = if pause { JobState::Paused } else { JobState::Running };
    if row.state != state {
        txn.put(key::job(job), &JobRow { state, changed: txn.now, ..row });
    }
    Ok(Reply::Done)
}

fn cancel_job(txn: &mut Transaction<'_>, job: JobId, operator: &str) -> Outcome<Reply> {
    let row = jobs::require(txn, job)?;
    match row.plan {
        JobPlan::Scrub { .. } if txn.level() < CANCELS_SCRUBS => {
            Err(Error::JobNeverStops { job, kind: row.plan.kind().to_owned() }.into())
        }
        JobPlan::Balance { .. } | JobPlan::Scrub { .. } | JobPlan::ScrubStripes => {
            jobs::end(txn, job, &row, JobState::Cancelled, &format!("cancelled by {operator}"));
            Ok(Reply::Done)
        }
        JobPlan::Decommission { node } | JobPlan::Maintenance { node, .. } => {
            SetService { node, service: ServiceState::InService, only_if: None, by: Some(operator.to_owned()) }
                .apply(txn)
        }
    }
}
