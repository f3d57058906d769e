//! The background tasks of the leader. They expire inactive sessions, recover the files of lost writers, empty the
//! trash, free removed data, restore missing replicas, and run the jobs of operators.
//!
//! 1. Tasks run only while this member leads, and start empty in each term and after the time was set back. Work
//!    lost with a leader is rediscovered from the state.
//! 2. Every change is a proposal, and proposing it twice is harmless.
//! 3. No replica is deleted or unlisted at the start of a term (`delete_holdoff`).
//! 4. A session expires only after it has been inactive for its full timeout *under this leader*, not counting pauses
//!    of the leader's process.
//! 5. A replica counts as damaged only when its own datanode reports it, because data that others reject may have been
//!    corrupted in transit.
//! 6. Every step that gives up redundancy carries the outages, and `apply` refuses it if it would lower a margin.
//! 7. Only the task `deletion` orders deletions, and those of live blocks pass the gate in `namespace::deletion`.

mod brake;
mod candidates;
mod context;
mod conversions;
mod counters;
mod events;
mod evidence;
mod grace;
mod inventories;
mod job_progress;
mod lock_recalls;
mod observer;
mod open_suspects;
mod orders;
mod recalls;
mod redundancy;
mod restore_status;
mod rewrites;
mod session;
mod status;
mod stripe_orders;
mod stripe_status;
mod successions;
mod tasks;
mod unanswered_recalls;

use std::sync::Arc;
use std::time::{Duration, Instant};

use namespace::view::ViewError;
use nonpoison::RwLock;
use tracing::{debug, info};

use crate::clock::ClockStanding;
use crate::queue::Receiver;

pub(crate) use context::LeaderContext;
pub(crate) use counters::{TaskCount, unit};
pub(crate) use events::{LeaderEvent, channel, forward_leadership};
pub(crate) use grace::{PendingDeletions, time};
pub(crate) use observer::ApplyObserver;
pub(crate) use orders::{CopyBudget, VerificationResult};
pub(crate) use status::LeaderStatus;
pub(crate) use tasks::Lane;
pub(crate) use tasks::balance::MovePlanner;

use events::RoundEvents;
use tasks::{NamedTask, NextStep};

/// How long the thread waits for an event when no task has work left.
const IDLE_WAIT: Duration = Duration::from_millis(100);
/// A step that takes longer is logged. It delays the other tasks of its lane.
const SLOW_STEP: Duration = Duration::from_millis(100);

/// A thread that runs the tasks of one lane.
#[derive(Debug)]
pub(crate) struct Leader {
    pub(crate) lane: Lane,
    pub(crate) events: Receiver<LeaderEvent>,
    pub(crate) context: LeaderContext,
    /// Shared by the lanes. Each round holds the read lock, so no task of an old term changes the status of a new one.
    pub(crate) tenure: Arc<RwLock<Tenure>>,
}

/// The period to which the leader's status belongs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Tenure {
    /// The Raft term, or `None` while this member does not lead.
    term: Option<u64>,
    /// The sum of the rewinds of the time. Tasks keep times in memory, which a rewind outdates.
    rewound_nanos: u64,
    /// The number of changes of the other fields. A lane may miss some of them.
    epoch: u64,
}

impl Leader {
    /// Runs rounds of tasks until the stop event. Fails if the state cannot be read.
    pub(crate) fn run(mut self) -> Result<(), String> {
        let shared_tenure = self.tenure.clone();
        let mut current_tenure = Tenure::default();
        let mut tasks = Vec::new();
        // A follower sleeps until `LeaderEvent::LeadershipChanged`.
        let mut timeout = None;
        while let Some(mut events) = RoundEvents::gather(&self.events, timeout) {
            self.follow_leadership().map_err(|error| error.to_string())?;
            let tenure = shared_tenure.read();
            if *tenure != current_tenure {
                current_tenure = *tenure;
                tasks = current_tenure
                    .term
                    .map(|_| self.lane.tasks(Instant::now(), &self.context.settings))
                    .unwrap_or_default();
            }
            timeout = None;
            if current_tenure.term.is_some() {
                let is_busy = self.run_round(&mut tasks, &mut events).map_err(|error| error.to_string())?;
                timeout = Some(if is_busy && !self.context.safe_mode { Duration::ZERO } else { IDLE_WAIT });
            }
        }
        Ok(())
    }

    /// Returns the present tenure, with the epoch of `known`.
    fn present_tenure(&self, known: Tenure) -> Result<Tenure, ViewError> {
        let term = Some(self.context.raft.leadership()).filter(|raft| raft.serving).map(|raft| raft.term);
        Ok(Tenure { term, rewound_nanos: namespace::rewind::total_nanos(&*self.context.store)?, ..known })
    }

    /// Resets the status if the tenure has changed, and the other lane has not done so.
    fn follow_leadership(&self) -> Result<(), ViewError> {
        let known = *self.tenure.read();
        if self.present_tenure(known)? == known {
            return Ok(());
        }
        let mut tenure = self.tenure.write();
        let present = self.present_tenure(*tenure)?;
        if present == *tenure {
            return Ok(());
        }
        *tenure = Tenure { epoch: tenure.epoch + 1, ..present };
        match tenure.term {
            Some(term) => {
                info!(term, "became leader; starting background tasks");
                self.context.begin_term();
            }
            None => self.context.status.clear(),
        }
        Ok(())
    }

    /// Runs one step of each task. Returns whether any task has more work ready.
    fn run_round(&mut self, tasks: &mut [NamedTask], events: &mut RoundEvents) -> Result<bool, ViewError> {
        let started = Instant::now();
        self.context.begin_round()?;
        let metrics = &self.context.metrics.leader;
        let mut is_busy = false;
        let may_expire = self.context.datanodes.wall_clock.standing() == ClockStanding::Confirmed;
        for (name, task) in tasks.iter_mut().filter(|(_, task)| may_expire || !task.expires_data()) {
            if !self.context.is_suspended(task.kind()) || task.runs_while_suspended() {
                let step_started = Instant::now();
                is_busy |= task.step(&self.context, events)? == NextStep::Now;
                let elapsed = step_started.elapsed();
                metrics.add_step(name, elapsed);
                if elapsed > SLOW_STEP {
                    debug!(task = name, took = ?elapsed, "slow step of a background task");
                }
            }
        }
        metrics.add_round(self.lane.name(), started.elapsed());
        Ok(is_busy)
    }
}
