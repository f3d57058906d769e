//! The jobs that operators started: what the leader does for them, and how far they are.
//!
//! 1. A job is a row of the state; a new leader finds it there and goes on.
//! 2. Its progress is kept in memory, and stored once in [`STORE_INTERVAL`] if it has changed: an idle cluster writes nothing.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use namespace::command::{Command, Job};
use namespace::job::{self, JobOrder, JobPlan, JobRow, Numbered};
use namespace::query;
use namespace::repair::drain::Tally;
use namespace::view::ViewError;
use tracing::{debug, info};
use types::{ByteSize, ClusterLevel, JobId, NodeId};

use super::balance::Balance;
use super::stripe_scrub::StripeScrub;
use super::{LOOK, Next, Task, Timer};
use crate::clock::wall_clock;
use crate::datanodes::ScrubStatus;
use crate::leader::context::Context;
use crate::leader::events::Events;
use crate::leader::job_progress::{JobOutcome, JobProgress};

/// Between two entries of the log that store the progress of a job.
const STORE_INTERVAL: Duration = Duration::from_secs(30);
/// The pace of a job is not known before.
const PACE_AFTER: Duration = Duration::from_secs(2);

/// The jobs of a term.
#[derive(Debug)]
pub(super) struct Jobs {
    look: Timer,
    seen: BTreeMap<JobId, Seen>,
    balance: Balance,
    stripe_scrub: Option<StripeScrub>,
}

/// What this leader has seen of a job.
#[derive(Debug)]
struct Seen {
    since: Instant,
    done_then: u64,
    written: Instant,
}

impl Task for Jobs {
    fn runs_while_held(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &Context, events: &mut Events) -> Result<Next, ViewError> {
        if self.look.is_due(LOOK) {
            self.look(ctx)?;
        }
        self.balance.finish_moves(ctx, std::mem::take(&mut events.moved))?;
        self.balance.advance(ctx)?;
        let is_scanning = self.stripe_scrub.as_mut().map_or(Ok(false), |scrub| scrub.advance(ctx, events))?;
        Ok(Next::now_if(self.balance.is_busy() || is_scanning))
    }
}

impl Jobs {
    pub(super) fn new(now: Instant) -> Self {
        Self { look: Timer(now), seen: BTreeMap::new(), balance: Balance::default(), stripe_scrub: None }
    }

    /// Looks at every job that is under way, and goes on with it.
    fn look(&mut self, ctx: &Context) -> Result<(), ViewError> {
        let under_way = job::under_way(&ctx.store.state().snapshot())?;
        self.seen.retain(|job, _| under_way.iter().any(|(known, _)| known == job));
        ctx.status.jobs.known().retain(|job, _| under_way.iter().any(|(known, _)| known == job));
        self.balance.forget_ended(&under_way);
        if let Some(ended) = self.stripe_scrub.take_if(|scrub| under_way.iter().all(|(job, _)| *job != scrub.job)) {
            ended.stop(ctx);
        }
        end_cancelled_scrubs(ctx, &under_way)?;
        let mut orders = Vec::new();
        for (id, row) in &under_way {
            match self.look_at(ctx, *id, row) {
                JobOutcome::Runs(progress) => orders.extend(self.report(ctx, *id, row, progress)),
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

    fn look_at(&mut self, ctx: &Context, id: JobId, row: &JobRow) -> JobOutcome {
        match row.plan {
            JobPlan::Decommission { node } => JobOutcome::Runs(drained(row, ctx.status.redundancy.drain_tally(node))),
            JobPlan::Maintenance { until, .. } => {
                // It ends with the datanode's own state, see `repair`.
                let eta = until.since(wall_clock());
                JobOutcome::Runs(JobProgress { eta: Some(eta), ..JobProgress::default() })
            }
            JobPlan::Scrub { node, pass } => {
                let scrubbed = ctx.datanodes.scrubbed(node, pass);
                ctx.status.orders.scrub(&scrubbed.waiting, pass);
                scrub(&scrubbed)
            }
            JobPlan::ScrubStripes => self.stripe_scrub.get_or_insert_with(|| StripeScrub::new(id)).outcome(ctx),
            JobPlan::Balance { .. } => self.balance.look(id, row),
        }
    }

    /// Publishes how far a job is. Returns the command that stores it, when that is due.
    fn report(&mut self, ctx: &Context, id: JobId, row: &JobRow, mut progress: JobProgress) -> Option<JobOrder> {
        let now = Instant::now();
        let new = || Seen { since: now, done_then: progress.done, written: now };
        let seen = self.seen.entry(id).or_insert_with(new);
        if progress.eta.is_none() {
            progress.eta = eta(&progress, seen.done_then, now - seen.since);
        }
        let done = progress.done;
        let total = progress.total;
        ctx.status.jobs.known().insert(id, progress);
        if (done, total) == (row.done, row.total) || now - seen.written < STORE_INTERVAL {
            return None;
        }
        seen.written = now;
        Some(JobOrder::Advance { job: id, done, total })
    }
}

/// Has datanodes end passes that belong to no job. Those of the first cluster level do not know the order.
fn end_cancelled_scrubs(ctx: &Context, under_way: &[Numbered]) -> Result<(), ViewError> {
    if query::level(&ctx.store.state().snapshot())? == ClusterLevel::FIRST {
        return Ok(());
    }
    let is_wanted = |node: NodeId, pass: u64| {
        under_way.iter().any(|(_, row)| match row.plan {
            JobPlan::Scrub { node: wanted, pass: of_job } => {
                of_job == pass && wanted.is_none_or(|wanted| wanted == node)
            }
            JobPlan::Balance { .. }
            | JobPlan::Decommission { .. }
            | JobPlan::Maintenance { .. }
            | JobPlan::ScrubStripes => false,
        })
    };
    let passes = ctx.datanodes.scrubbing().into_iter();
    ctx.status.orders.cancel_scrubs(passes.filter(|(node, pass)| !is_wanted(*node, *pass)));
    Ok(())
}

/// What is left takes as long as its like did.
fn eta(progress: &JobProgress, done_then: u64, took: Duration) -> Option<Duration> {
    let made = progress.done.checked_sub(done_then).filter(|made| *made > 0)?;
    if took < PACE_AFTER {
        return None;
    }
    let left = progress.total.saturating_sub(progress.done);
    let millis = took.as_millis() * u128::from(left) / u128::from(made);
    Some(Duration::from_millis(u64::try_from(millis).unwrap_or(u64::MAX)))
}

/// How far a datanode is that is to leave.
fn drained(row: &JobRow, tally: Option<Tally>) -> JobProgress {
    let Some(tally) = tally else {
        let note = "the leader has not scanned all blocks yet".to_owned();
        return JobProgress { done: row.done, total: row.total, note, eta: None };
    };
    let left = tally.left();
    // It grows while blocks are written to the datanode that were allocated before.
    let total = row.total.max(left).max(row.done + left);
    let mut parts = Vec::new();
    for (number, what) in [
        (tally.waiting, "to be copied"),
        (tally.written, "being written, or allocated for a writer"),
        (tally.no_target, "stuck: no other datanode in service has free space on a host without a replica"),
        (tally.no_source, "stuck: no replica is readable; restore a datanode that has one"),
    ] {
        if number > 0 {
            parts.push(format!("{number} {what}"));
        }
    }
    let note = if left == 0 { "no block is left; the leader is verifying this".to_owned() } else { parts.join("; ") };
    JobProgress { done: total - left, total, note, eta: None }
}

/// How far a pass of the scrubbers is.
fn scrub(scrubbed: &ScrubStatus) -> JobOutcome {
    let ScrubStatus { waiting, nodes, dead, checked, bytes, bad, ended } = scrubbed;
    let progress = |note| JobProgress { done: *checked, total: *bytes, note, eta: None };
    let missed = match dead[..] {
        [] => String::new(),
        _ => format!("; not checked, because dead: {}", list(dead)),
    };
    let found = format!("{bad} damaged replicas found on {nodes} datanodes{missed}");
    if *nodes == 0 {
        return JobOutcome::Ended {
            failed: true,
            result: format!("nothing was checked{missed}"),
            progress: progress(String::new()),
        };
    }
    if *ended {
        let result = format!("{} checked, {found}", ByteSize::new(*checked).human());
        return JobOutcome::Ended { failed: false, result, progress: progress(String::new()) };
    }
    let waits = if waiting.is_empty() { String::new() } else { format!("; not begun: {}", list(waiting)) };
    JobOutcome::Runs(progress(format!("{found}{waits}")))
}

/// `101, 102`
fn list(nodes: &[NodeId]) -> String {
    let names: Vec<String> = nodes.iter().map(|node| node.get().to_string()).collect();
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use namespace::job::JobState;
    use types::Timestamp;

    use super::*;

    fn leaving(done: u64, total: u64) -> JobRow {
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
    fn a_datanode_that_leaves_is_as_far_as_its_blocks() {
        let unknown = drained(&leaving(2, 9), None);
        assert_eq!((unknown.done, unknown.total), (2, 9), "what was written down holds until the leader knows better");
        let tally = Tally { waiting: 5, no_target: 2, ..Tally::default() };
        let begun = drained(&leaving(0, 0), Some(tally));
        assert_eq!((begun.done, begun.total), (0, 7));
        assert!(begun.note.starts_with("5 to be copied; 2 stuck: no other datanode"), "{}", begun.note);
        let later = drained(&leaving(3, 9), Some(Tally { written: 1, ..Tally::default() }));
        assert_eq!(
            (later.done, later.total, later.note.as_str()),
            (8, 9, "1 being written, or allocated for a writer")
        );
        let ended = drained(&leaving(3, 9), Some(Tally::default()));
        assert_eq!((ended.done, ended.total), (9, 9));
    }

    #[test]
    fn what_is_left_takes_as_long_as_its_like_did() {
        let progress = |done| JobProgress { done, total: 100, ..JobProgress::default() };
        assert_eq!(eta(&progress(50), 30, Duration::from_secs(4)), Some(Duration::from_secs(10)));
        assert_eq!(eta(&progress(50), 50, Duration::from_secs(4)), None, "nothing was done yet");
        assert_eq!(eta(&progress(50), 60, Duration::from_secs(4)), None, "there is more to do than there was");
        assert_eq!(eta(&progress(50), 30, Duration::from_millis(1)), None);
        assert_eq!(eta(&progress(100), 30, Duration::from_secs(4)), Some(Duration::ZERO));
    }

    #[test]
    fn a_pass_ends_when_all_that_live_have_ended_it() {
        let going =
            ScrubStatus { nodes: 2, checked: 5, bytes: 9, waiting: vec![NodeId::new(101)], ..ScrubStatus::default() };
        let JobOutcome::Runs(progress) = scrub(&going) else { panic!("one has not begun") };
        assert_eq!((progress.done, progress.total), (5, 9));
        assert!(progress.note.ends_with("not begun: 101"), "{}", progress.note);
        let over = ScrubStatus { waiting: vec![], dead: vec![NodeId::new(102)], checked: 9, ended: true, ..going };
        let JobOutcome::Ended { failed: false, result, .. } = scrub(&over) else { panic!("it is over") };
        assert_eq!(result, "9B checked, 0 damaged replicas found on 2 datanodes; not checked, because dead: 102");
        let nobody = ScrubStatus { nodes: 0, ..over };
        assert!(matches!(scrub(&nobody), JobOutcome::Ended { failed: true, .. }));
    }
}
