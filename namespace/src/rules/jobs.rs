//! The stored state of jobs: background work that an operator started.
//!
//! 1. A job that has ended does not change any more.
//! 2. Conflicting jobs are never active together. There is at most one balance, and for each datanode at most one scrub
//!    and one decommission or maintenance.
//! 3. The number of ended jobs is bounded, and the oldest are removed first. The newest job is always kept, so that ids
//!    are never reused.
//!
//! Progress changes too often to log every update. The leader tracks it in memory, and records it periodically for its
//! successor.

use types::JobId;

use crate::model::limits::{MAX_JOB_TEXT, MAX_JOBS, MAX_JOBS_KEPT};
use crate::model::{Error, JobEntry, JobPlan, JobRow, JobState, Outcome, Rows, View, ViewError, codec, key};
use crate::rules::transaction::Transaction;

/// Returns all stored jobs, oldest first. There are at most `MAX_JOBS + MAX_JOBS_KEPT`, plus one for each datanode.
pub fn all(view: &dyn View) -> Result<Vec<JobEntry>, ViewError> {
    /// The number of rows in one read.
    const PAGE: usize = 256;
    let mut range = key::jobs();
    let mut jobs = Vec::new();
    loop {
        let page = view.page(&range, PAGE)?;
        for (key, value) in &page {
            jobs.push((JobId::new(key::number_of(key)?), codec::decode(key, value)?));
        }
        match page.last() {
            Some((last, _)) if page.len() == PAGE => range = range.after(last.clone()),
            _ => return Ok(jobs),
        }
    }
}

/// Returns the jobs that are running or paused, oldest first.
pub fn active(view: &dyn View) -> Result<Vec<JobEntry>, ViewError> {
    let mut jobs = all(view)?;
    jobs.retain(|(_, row)| !row.state.has_ended());
    Ok(jobs)
}

pub fn get(view: &dyn View, job: JobId) -> Result<Option<JobRow>, ViewError> {
    view.row(&key::job(job))
}

/// Returns an active job. Fails if it is unknown or has ended.
pub(crate) fn require(txn: &Transaction<'_>, job: JobId) -> Outcome<JobRow> {
    let row = get(&txn.rows, job)?.ok_or(Error::UnknownJob { job })?;
    // An ended job never changes (invariant 1).
    if row.state.has_ended() { Err(Error::JobEnded { job }.into()) } else { Ok(row) }
}

/// The parameters of a new job.
pub(crate) struct NewJob<'a> {
    pub(crate) plan: JobPlan,
    pub(crate) owner: &'a str,
    pub(crate) reason: &'a str,
    pub(crate) token: u64,
}

/// Starts a job and returns its id. The caller must have ended or ruled out conflicting jobs.
pub(crate) fn add(txn: &mut Transaction<'_>, new_job: &NewJob<'_>) -> Outcome<JobId> {
    let jobs = all(&txn.rows)?;
    // The id is taken before old jobs are removed, so it is never reused (invariant 3).
    let job = jobs.last().map_or(JobId::new(1), |(last, _)| last.next());
    let ended_jobs: Vec<JobId> = jobs.iter().filter(|(_, row)| row.state.has_ended()).map(|(job, _)| *job).collect();
    for old_job in ended_jobs.iter().take((ended_jobs.len() + 1).saturating_sub(MAX_JOBS_KEPT)) {
        txn.remove(key::job(*old_job));
    }
    let row = JobRow {
        plan: new_job.plan,
        owner: truncate_text(new_job.owner),
        reason: truncate_text(new_job.reason),
        state: JobState::Running,
        started: txn.now,
        changed: txn.now,
        done: 0,
        total: 0,
        result: None,
        token: new_job.token,
    };
    txn.put(key::job(job), &row);
    Ok(job)
}

/// Ends a job.
pub(crate) fn end(txn: &mut Transaction<'_>, job: JobId, row: &JobRow, state: JobState, result: &str) {
    let row = JobRow { state, changed: txn.now, result: Some(truncate_text(result)), ..row.clone() };
    txn.put(key::job(job), &row);
}

/// Returns the active jobs that conflict with `plan`.
pub(crate) fn conflicting(txn: &Transaction<'_>, plan: &JobPlan) -> Result<Vec<JobEntry>, ViewError> {
    let mut jobs = active(&txn.rows)?;
    jobs.retain(|(_, row)| row.plan.conflicts_with(plan));
    Ok(jobs)
}

/// Fails if the maximum number of jobs is active.
pub(crate) fn check_limit(txn: &Transaction<'_>) -> Outcome<()> {
    if active(&txn.rows)?.len() < MAX_JOBS {
        return Ok(());
    }
    Err(Error::TooManyJobs { limit: u32::try_from(MAX_JOBS).expect("MAX_JOBS fits in u32") }.into())
}

/// Truncates a text to [`MAX_JOB_TEXT`] bytes at a character boundary.
fn truncate_text(text: &str) -> String {
    text[..text.floor_char_boundary(MAX_JOB_TEXT)].to_owned()
}
