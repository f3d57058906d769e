//! Runs the jobs that operators have started, and tracks their progress.
//!
//! 1. A job is a row of the state, so a new leader resumes it.
//! 2. Its progress is kept in memory, and stored once in [`STORE_INTERVAL`] if it has changed: an idle cluster writes nothing.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use namespace::command::{Command, Job};
use namespace::job::{self, JobEntry, JobOrder, JobPlan, JobRow};
use namespace::query;
use namespace::repair::drain::DrainTally;
use namespace::view::ViewError;
use tracing::{debug, info};
use types::{ByteSize, ClusterLevel, JobId, NodeId};

use super::balance::Balance;
use super::stripe_scrub::StripeScrub;
use super::{IntervalTimer, LeaderTask, NextStep, POLL_INTERVAL};
use crate::datanodes::ScrubStatus;
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;
use crate::leader::job_progress::{JobOutcome, JobProgress};

/// The minimum time between two commands that store the progress of a job.
const STORE_INTERVAL: Duration = Duration::from_secs(30);
/// How long a job must be observed before its remaining time is estimated.
const MIN_ETA_WINDOW: Duration = Duration::from_secs(2);

/// The background task that runs jobs.
#[derive(Debug)]
pub(super) struct JobRunner {
    poll: IntervalTimer,
    history: BTreeMap<JobId, JobHistory>,
    balance: Balance,
    stripe_scrub: Option<StripeScrub>,
}

/// When this leader first saw a job, the progress at that time, and when progress was last stored.
#[derive(Debug)]
struct JobHistory {
    since: Instant,
    initial_done: u64,
    stored_at: Instant,
}

impl LeaderTask for JobRunner {
    fn runs_while_suspended(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &LeaderContext, events: &mut RoundEvents) -> Result<NextStep, ViewError> {
        if self.poll.is_due(POLL_INTERVAL) {
            self.poll_jobs(ctx)?;
        }
        self.balance.finish_moves(ctx, std::mem::take(&mut events.moved))?;
        self.balance.advance(ctx)?;
        let is_scanning = self.stripe_scrub.as_mut().map_or(Ok(false), |scrub| scrub.advance(ctx, events))?;
        Ok(NextStep::now_if(self.balance.is_busy(ctx) || is_scanning))
    }
}

impl JobRunner {
    pub(super) fn new(now: Instant) -> Self {
        Self { poll: IntervalTimer(now), history: BTreeMap::new(), balance: Balance::default(), stripe_scrub: None }
    }

    /// Polls every active job, and stores its progress or result.
    fn poll_jobs(&mut self, ctx: &LeaderContext) -> Result<(), ViewError> {
        let active_jobs = job::active(&ctx.store.state().snapshot())?;
        self.history.retain(|job, _| active_jobs.iter().any(|(id, _)| id == job));
        ctx.status.jobs.entries().retain(|job, _| active_jobs.iter().any(|(id, _)| id == job));
        self.balance.forget_ended(&active_jobs);
        if let Some(scrub) = self.stripe_scrub.take_if(|scrub| active_jobs.iter().all(|(job, _)| *job != scrub.job)) {
            scrub.stop(ctx);
        }
        end_cancelled_scrubs(ctx, &active_jobs)?;
        let mut orders = Vec::new();
        for (id, row) in &active_jobs {
            match self.poll_job(ctx, *id, row) {
                JobOutcome::Running(progress) => orders.extend(self.publish_progress(ctx, *id, row, progress)),
                JobOutcome::Ended { failed, result, progress: JobProgress { done, total, .. } } => {
                    info!(job = %id, kind = row.plan.kind(), failed, result, "job ended");
                    orders.push(JobOrder::End { job: *id, failed, result, done, total });
                }
            }
        }
        let orders = orders.into_iter().map(|order| Command::Job(Job { order })).collect();
        for outcome in ctx.propose(orders) {
            if let Err(error) = outcome {
                debug!(%error, "cannot store job progress");
            }
        }
        Ok(())
    }

    fn poll_job(&mut self, ctx: &LeaderContext, id: JobId, row: &JobRow) -> JobOutcome {
        match row.plan {
            JobPlan::Decommission { node } => {
                JobOutcome::Running(drain_progress(row, ctx.status.redundancy.drain_tally(node)))
            }
            JobPlan::Maintenance { until, .. } => {
                // The job ends when `repair` returns the datanode to service.
                let eta = until.since(ctx.now());
                JobOutcome::Running(JobProgress { eta: Some(eta), ..JobProgress::default() })
            }
            JobPlan::Scrub { node, pass } => {
                let status = ctx.datanodes.scrub_status(node, pass);
                ctx.status.orders.scrub(&status.waiting, pass);
                scrub_outcome(&status)
            }
            JobPlan::ScrubStripes => self.stripe_scrub.get_or_insert_with(|| StripeScrub::new(id)).outcome(ctx),
            JobPlan::Balance { .. } => self.balance.poll_job(id, row),
        }
    }

    /// Publishes the progress of a job. Returns the order that stores it, if one is due.
    fn publish_progress(
        &mut self,
        ctx: &LeaderContext,
        id: JobId,
        row: &JobRow,
        mut progress: JobProgress,
    ) -> Option<JobOrder> {
        let now = Instant::now();
        let new_history = || JobHistory { since: now, initial_done: progress.done, stored_at: now };
        let history = self.history.entry(id).or_insert_with(new_history);
        if progress.eta.is_none() {
            progress.eta = eta(&progress, history.initial_done, now - history.since);
        }
        let done = progress.done;
        let total = progress.total;
        ctx.status.jobs.entries().insert(id, progress);
        if (done, total) == (row.done, row.total) || now - history.stored_at < STORE_INTERVAL {
            return None;
        }
        history.stored_at = now;
        Some(JobOrder::Advance { job: id, done, total })
    }
}

/// Cancels the scrub passes that belong to no job. Datanodes at the first cluster level do not support this order.
fn end_cancelled_scrubs(ctx: &LeaderContext, active_jobs: &[JobEntry]) -> Result<(), ViewError> {
    if query::level(&ctx.store.state().snapshot())? == ClusterLevel::FIRST {
        return Ok(());
    }
    let has_job = |node: NodeId, pass: u64| {
        active_jobs.iter().any(|(_, row)| match row.plan {
            JobPlan::Scrub { node: job_node, pass: job_pass } => {
                job_pass == pass && job_node.is_none_or(|job_node| job_node == node)
            }
            JobPlan::Balance { .. }
            | JobPlan::Decommission { .. }
            | JobPlan::Maintenance { .. }
            | JobPlan::ScrubStripes => false,
        })
    };
    let passes = ctx.datanodes.running_scrubs().into_iter();
    ctx.status.orders.cancel_scrubs(passes.filter(|(node, pass)| !has_job(*node, *pass)));
    Ok(())
}

/// Estimates the remaining time from the rate so far. Returns `None` if there is no progress or too little history.
fn eta(progress: &JobProgress, initial_done: u64, elapsed: Duration) -> Option<Duration> {
    let work_done = progress.done.checked_sub(initial_done).filter(|work_done| *work_done > 0)?;
    if elapsed < MIN_ETA_WINDOW {
        return None;
    }
    let remaining = progress.total.saturating_sub(progress.done);
    let millis = elapsed.as_millis() * u128::from(remaining) / u128::from(work_done);
    Some(Duration::from_millis(u64::try_from(millis).unwrap_or(u64::MAX)))
}

/// Returns the progress of a decommission, in blocks.
fn drain_progress(row: &JobRow, tally: Option<DrainTally>) -> JobProgress {
    let Some(tally) = tally else {
        let note = "the leader has not scanned all blocks yet".to_owned();
        return JobProgress { done: row.done, total: row.total, note, eta: None };
    };
    let remaining = tally.left();
    // The total grows while blocks that were allocated before the drain are still being written.
    let total = row.total.max(remaining).max(row.done + remaining);
    let mut parts = Vec::new();
    for (count, label) in [
        (tally.waiting, "to be copied"),
        (tally.written, "being written, or allocated for a writer"),
        (tally.no_target, "stuck: no other datanode in service has free space on a host without a replica"),
        (tally.no_source, "stuck: no replica is readable; restore a datanode that has one"),
    ] {
        if count > 0 {
            parts.push(format!("{count} {label}"));
        }
    }
    let note =
        if remaining == 0 { "no block is left; the leader is verifying this".to_owned() } else { parts.join("; ") };
    JobProgress { done: total - remaining, total, note, eta: None }
}

/// Returns the progress or the result of a scrub job.
fn scrub_outcome(status: &ScrubStatus) -> JobOutcome {
    let ScrubStatus { waiting, nodes, dead, checked, bytes, bad, ended } = status;
    let progress = |note| JobProgress { done: *checked, total: *bytes, note, eta: None };
    let dead_note = match dead[..] {
        [] => String::new(),
        _ => format!("; not checked, because dead: {}", format_nodes(dead)),
    };
    let summary = format!("{bad} damaged replicas found on {nodes} datanodes{dead_note}");
    if *nodes == 0 {
        return JobOutcome::Ended {
            failed: true,
            result: format!("nothing was checked{dead_note}"),
            progress: progress(String::new()),
        };
    }
    if *ended {
        let result = format!("{} checked, {summary}", ByteSize::new(*checked).human());
        return JobOutcome::Ended { failed: false, result, progress: progress(String::new()) };
    }
    let waiting_note =
        if waiting.is_empty() { String::new() } else { format!("; not begun: {}", format_nodes(waiting)) };
    JobOutcome::Running(progress(format!("{summary}{waiting_note}")))
}

/// Formats datanode ids, such as `101, 102`.
fn format_nodes(nodes: &[NodeId]) -> String {
    let names: Vec<String> = nodes.iter().map(|node| node.get().to_string()).collect();
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use namespace::job::JobState;
    use types::Timestamp;

    use super::*;

    fn decommission_job(done: u64, total: u64) -> JobRow {
        JobRow {
            plan: JobPlan::Decommission { node: NodeId::new(100) },
            owner: "root".to_owned(),
            reason: String::new(),
            state: JobState::Running,
            started: Timestamp::EPOCH,
            changed: Timestamp::EPOCH,
            done,
            total,
            result: None,
            token: 0,
        }
    }

    #[test]
    fn decommission_progress_counts_remaining_blocks() {
        let stored_progress = drain_progress(&decommission_job(2, 9), None);
        assert_eq!(
            (stored_progress.done, stored_progress.total),
            (2, 9),
            "stored progress applies until the first scan"
        );
        let tally = DrainTally { waiting: 5, no_target: 2, ..DrainTally::default() };
        let initial_progress = drain_progress(&decommission_job(0, 0), Some(tally));
        assert_eq!((initial_progress.done, initial_progress.total), (0, 7));
        assert!(
            initial_progress.note.starts_with("5 to be copied; 2 stuck: no other datanode"),
            "{}",
            initial_progress.note
        );
        let later_progress =
            drain_progress(&decommission_job(3, 9), Some(DrainTally { written: 1, ..DrainTally::default() }));
        assert_eq!(
            (later_progress.done, later_progress.total, later_progress.note.as_str()),
            (8, 9, "1 being written, or allocated for a writer")
        );
        let final_progress = drain_progress(&decommission_job(3, 9), Some(DrainTally::default()));
        assert_eq!((final_progress.done, final_progress.total), (9, 9));
    }

    #[test]
    fn eta_extrapolates_the_rate_so_far() {
        let progress = |done| JobProgress { done, total: 100, ..JobProgress::default() };
        assert_eq!(eta(&progress(50), 30, Duration::from_secs(4)), Some(Duration::from_secs(10)));
        assert_eq!(eta(&progress(50), 50, Duration::from_secs(4)), None, "no progress yet");
        assert_eq!(eta(&progress(50), 60, Duration::from_secs(4)), None, "progress went backwards");
        assert_eq!(eta(&progress(50), 30, Duration::from_millis(1)), None);
        assert_eq!(eta(&progress(100), 30, Duration::from_secs(4)), Some(Duration::ZERO));
    }

    #[test]
    fn scrub_ends_when_all_live_datanodes_finish() {
        let running_status =
            ScrubStatus { nodes: 2, checked: 5, bytes: 9, waiting: vec![NodeId::new(101)], ..ScrubStatus::default() };
        let JobOutcome::Running(progress) = scrub_outcome(&running_status) else { panic!("expected a running job") };
        assert_eq!((progress.done, progress.total), (5, 9));
        assert!(progress.note.ends_with("not begun: 101"), "{}", progress.note);
        let final_status =
            ScrubStatus { waiting: vec![], dead: vec![NodeId::new(102)], checked: 9, ended: true, ..running_status };
        let JobOutcome::Ended { failed: false, result, .. } = scrub_outcome(&final_status) else {
            panic!("expected a successful job")
        };
        assert_eq!(result, "9B checked, 0 damaged replicas found on 2 datanodes; not checked, because dead: 102");
        let all_dead = ScrubStatus { nodes: 0, ..final_status };
        assert!(matches!(scrub_outcome(&all_dead), JobOutcome::Ended { failed: true, .. }));
    }
}
