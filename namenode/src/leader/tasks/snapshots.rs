//! Runs the snapshot schedules of directories. A run that is refused is repeated until it succeeds.

use std::collections::BTreeSet;

use namespace::command::{Command, Reply, RunSnapshotSchedule};
use namespace::view::ViewError;
use namespace::{Error, query};
use tracing::{debug, warn};
use types::InodeId;

use super::{BackgroundTask, IntervalTimer, LeaderTask, NextStep, POLL_INTERVAL};
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;

/// The maximum number of schedule runs in one proposal.
const BATCH: usize = 64;

pub(super) struct SnapshotSchedules {
    poll: IntervalTimer,
    /// The runs that wait for the return of delegations.
    waiting: Vec<RunSnapshotSchedule>,
    /// The schedules whose last run was refused, so that the log has one line for each.
    failing: BTreeSet<(InodeId, u64)>,
}

impl SnapshotSchedules {
    pub(super) const fn new(poll: IntervalTimer) -> Self {
        Self { poll, waiting: Vec::new(), failing: BTreeSet::new() }
    }
}

impl LeaderTask for SnapshotSchedules {
    fn kind(&self) -> Option<BackgroundTask> {
        Some(BackgroundTask::Snapshots)
    }

    fn expires_data(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &LeaderContext, _: &mut RoundEvents) -> Result<NextStep, ViewError> {
        let mut runs = std::mem::take(&mut self.waiting);
        if self.poll.is_due(POLL_INTERVAL) {
            runs = query::due_snapshots(&ctx.store.state().snapshot(), ctx.now())?
                .into_iter()
                .map(|(directory, every_nanos)| RunSnapshotSchedule { directory, every_nanos })
                .collect();
            self.failing.retain(|(directory, every)| {
                runs.iter().any(|run| (run.directory, run.every_nanos) == (*directory, *every))
            });
        }
        let propose = |runs: &[RunSnapshotSchedule]| {
            let mut outcomes = ctx.propose(runs.iter().cloned().map(Command::from).collect());
            outcomes.resize(runs.len(), Ok(Reply::Done));
            outcomes
        };
        let outcomes: Vec<_> = runs.chunks(BATCH).flat_map(propose).collect();
        for (run, outcome) in runs.into_iter().zip(outcomes) {
            let schedule = (run.directory, run.every_nanos);
            match outcome {
                Ok(Reply::Snapshot { snapshot }) => {
                    debug!(directory = %run.directory, name = snapshot.name, "scheduled snapshot taken");
                    ctx.status.counters.record_done(BackgroundTask::Snapshots, 1);
                    self.failing.remove(&schedule);
                }
                Ok(_) => {}
                Err(Error::Delegated { delegations }) => {
                    ctx.status.recalls.recall(&delegations, ctx.sessions.clock.now());
                    self.waiting.push(run);
                }
                Err(error) if self.failing.insert(schedule) => {
                    warn!(directory = %run.directory, %error, "cannot take a scheduled snapshot");
                    ctx.status.counters.record_failure(BackgroundTask::Snapshots);
                }
                Err(_) => {}
            }
        }
        ctx.status.counters.set_remaining(BackgroundTask::Snapshots, self.failing.len() + self.waiting.len());
        Ok(NextStep::Wait)
    }
}
